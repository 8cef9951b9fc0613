import Base
import Foundation
import Glibc
import Storage
import Testing

@testable import Posix
@testable import TestSupport

@Suite struct DataDirectoryTests {
    static let cluster = ClusterID(high: 1, low: 2)

    @Test func parentDirectoriesAreCreated() throws {
        let temporary = try TemporaryDirectory()
        let path = "\(temporary.path)/a/b/c"
        let directory = try DataDirectory(path: path)
        expectEqual(directory.path, path)
        #expect(FileManager.default.fileExists(atPath: path))
    }

    /// A power failure can lose a directory entry whose parent was not synced.
    @Test func everyParentDirectoryIsSynced() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.path
        func synced(_ path: String) throws -> [String] {
            var synced: [String] = []
            try Directories.make(path) { synced.append($0) }
            return synced
        }
        try expectEqual(synced("\(path)/a/b/c").suffix(3), [path, "\(path)/a", "\(path)/a/b"])
        try expectEqual(synced("\(path)/a/b/c").first, "/")
        // An empty directory is synced again, because its creator may have crashed before the syncs.
        #expect(try synced("\(path)/a/b/c/").contains("\(path)/a/b"))
        // A non-empty directory was already durable before its contents were created.
        try expectEqual(synced("\(path)/a"), [])
        let before = FileManager.default.currentDirectoryPath
        try Directories.make("\(path)/d/../e") { _ in }
        #expect(FileManager.default.fileExists(atPath: "\(path)/e") && before == FileManager.default.currentDirectoryPath)
        for (path, parent) in [("a", "."), ("a/b", "a"), ("/a", "/"), ("/a/b/", "/a"), ("/", "/"), ("./a", ".")] {
            expectEqual(Directories.parent(of: path), parent)
        }
    }

    @Test func anUnreadableDirectoryIsNotTreatedAsEmpty() async {
        // After the uid changes, reading this open directory fails, as it would on a bad disk.
        await #expect(processExitsWith: .success) {
            if geteuid() != 0 { return }
            let maps = "/proc/\(getppid())/map_files"
            guard try !Directories.entries(maps).isEmpty else { exit(2) }
            let open = Glibc.open(maps, O_RDONLY | O_DIRECTORY)
            guard open >= 0, seteuid(65_534) == 0 else { exit(3) }
            do throws(DiskFailure) {
                _ = try Directories.entries(takingOver: open, maps)
                exit(4)
            } catch {
                guard error == DiskFailure(file: maps, operation: "read", code: EACCES) else { exit(5) }
            }
        }
    }

    @Test func syncFlushesEveryFileAndReportsProgress() throws {
        let temporary = try TemporaryDirectory()
        for name in ["log-1", "log-2", "state-1"] { temporary.put(name, Data(count: 1000)) }
        let directory = try DataDirectory(path: temporary.path)
        let before = directory.steps.directorySyncs.load(ordering: .relaxed)
        var told: [Int] = []
        try directory.sync { done, total in told += [done, total] }
        expectEqual(told, [1000, 3000, 2000, 3000, 3000, 3000])
        expectEqual(directory.steps.fileSyncs.load(ordering: .relaxed), 3)
        expectEqual(directory.steps.directorySyncs.load(ordering: .relaxed) - before, 1)
    }

    @Test func aLockedDirectoryReportsItsOwnersPid() throws {
        let temporary = try TemporaryDirectory()
        do {
            let first = try DataDirectory(path: temporary.path)
            #expect(throws: PosixError.directoryInUse(path: temporary.path, process: getpid())) {
                try DataDirectory(path: temporary.path)
            }
            expectEqual(first.path, temporary.path)
        }
        // The lock is released with its owner.
        _ = try DataDirectory(path: temporary.path)
    }

    @Test func anInvalidPathIsRefusedWithAReason() throws {
        let temporary = try TemporaryDirectory()
        temporary.put("file")
        #expect(throws: PosixError.directory(path: "\(temporary.path)/file/x", operation: "make data directory", code: ENOTDIR)) {
            try DataDirectory(path: "\(temporary.path)/file/x")
        }
        #expect(throws: PosixError.self) { try DataDirectory(path: "") }
        let error = #expect(throws: PosixError.self) { try DataDirectory(path: "/sys/coracle-test") }
        expectEqual(error?.description.contains("--data"), true)
    }

    @Test func unfinishedFilesAreRemovedOnlyByTheDirectorysOwnNode() throws {
        let temporary = try TemporaryDirectory()
        let (left, cluster) = ("log-1" + FileSteps.unfinishedSuffix, ClusterID(high: 1, low: 2))
        temporary.put(NodeIdentity.fileName.text + FileSteps.unfinishedSuffix, Data(count: 100))
        _ = try DataDirectory(path: temporary.path).identity(clusterID: cluster, nodeID: NodeID(1))
        for name in [left, "log-1"] { temporary.put(name, Data(count: 100)) }
        let directory = try DataDirectory(path: temporary.path)
        #expect(throws: PosixError.self) { try directory.identity(clusterID: cluster, nodeID: NodeID(2)) }
        expectEqual(temporary.files(), ["identity", "lock", "log-1", left])
        _ = try directory.identity(clusterID: cluster, nodeID: NodeID(1))
        expectEqual(temporary.files(), ["identity", "lock", "log-1"])
    }

    @Test func recoveryCanListSizeAndReadFiles() throws {
        let temporary = try TemporaryDirectory()
        let content = (0..<10_000).map { UInt8(truncatingIfNeeded: $0 / 7) }
        temporary.put("a", Data(content))
        temporary.put("b", Data([1, 2, 3]))
        let directory = try DataDirectory(path: temporary.path)
        try expectEqual(Set(directory.list()), [FileName("a"), FileName("b")])
        try expectEqual(directory.size(of: FileName("a")), 10_000)
        let buffer = ByteBuffer()
        try directory.read(FileName("a"), offset: 10, count: 5000, into: buffer)
        try directory.read(FileName("b"), offset: 1, count: 100, into: buffer)
        try directory.read(FileName("a"), offset: 9_990, count: 100, into: buffer)
        try directory.read(FileName("a"), offset: 20_000, count: 100, into: buffer)
        expectEqual(buffer.view.array, Array(content[10..<5010]) + [2, 3] + Array(content[9_990...]))
        directory.endRecovery()
        let path = "\(temporary.path)/missing"
        #expect(throws: StorageError.system(file: path, operation: "find", reason: "No such file or directory")) {
            try directory.size(of: FileName("missing"))
        }
        #expect(throws: StorageError.system(file: path, operation: "read", reason: "No such file or directory")) {
            try directory.read(FileName("missing"), offset: 0, count: 1, into: buffer)
        }
    }

    @Test func theIdentityIsGeneratedOnceAndKept() throws {
        let temporary = try TemporaryDirectory()
        let directory = try DataDirectory(path: temporary.path)
        let first = try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3))
        let second = try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3))
        expectEqual(first, second)
        #expect(first.clusterID == DataDirectoryTests.cluster && first.nodeID == NodeID(3))
        try expectEqual(directory.readIdentity(), first)
    }

    @Test func aDirectoryOfAnotherClusterOrNodeIsRefused() throws {
        let temporary = try TemporaryDirectory()
        let directory = try DataDirectory(path: temporary.path)
        _ = try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3))
        let cluster = #expect(throws: PosixError.self) {
            try directory.identity(clusterID: ClusterID(high: 9, low: 9), nodeID: NodeID(3))
        }
        expectEqual(cluster?.description.contains("belongs to cluster 00000000000000010000000000000002"), true)
        let node = #expect(throws: PosixError.self) {
            try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(1))
        }
        expectEqual(node?.description.contains("belongs to node 3"), true)
    }

    /// A node that starts with a different member list would compute a different quorum than its cluster.
    @Test func theMemberListMustMatchTheFirstStart() throws {
        let temporary = try TemporaryDirectory()
        func refusal(_ directory: DataDirectory, _ ids: [UInt32]) -> String {
            let members = MemberList(ids.map { NodeID($0) })
            do throws(PosixError) {
                try directory.requireMembers(members, found: try directory.firstMembers(members), of: NodeID(3))
            } catch {
                return error.description
            }
            return ""
        }
        do {
            // A new directory, or one from an earlier release, has no member list yet.
            let directory = try DataDirectory(path: temporary.path)
            expectEqual(refusal(directory, [3, 1, 2]), "")
            #expect(directory.steps.directorySyncs.load(ordering: .relaxed) > 0)
        }
        let directory = try DataDirectory(path: temporary.path)
        expectEqual(refusal(directory, [1, 2, 3]), "")
        for (ids, words) in [([3], "node 3"), ([1, 3], "nodes 1 and 3"), ([1, 2, 3, 4], "nodes 1, 2, 3 and 4")] {
            let text = refusal(directory, ids.map { UInt32($0) })
            #expect(text.contains("nodes 1, 2 and 3, but this node was started for a cluster of \(words); list"), "\(text)")
        }
        let bytes = temporary.bytes("members")
        expectEqual(bytes.count, 32)
        for place in bytes.indices {
            var damaged = bytes
            damaged[place] ^= 1
            #expect(throws: StorageError.self) {
                try damaged.withView { view throws(StorageError) in try MemberList.decode(view) }
            }
            let cut = Array(bytes[..<place])
            #expect(throws: StorageError.self) { try cut.withView { view throws(StorageError) in try MemberList.decode(view) } }
        }
        // If the node first started as a single-node cluster, the error explains how to keep its data.
        directory.endRecovery()
        temporary.put("members", Data(MemberList([NodeID(3)]).encode()))
        let text = refusal(directory, [1, 2, 3])
        #expect(
            text.contains(
                "a cluster of node 3, but this node was started for a cluster of nodes 1, 2 and 3; its first start was without --peers"
            )
        )
        #expect(text.contains("empty directory") && text.contains("snapshot"), "\(text)")
    }

    @Test func aDamagedOrLostIdentityIsRefused() throws {
        let temporary = try TemporaryDirectory()
        let directory = try DataDirectory(path: temporary.path)
        _ = try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3))
        let path = "\(temporary.path)/identity"
        var bytes = temporary.bytes("identity")
        bytes[bytes.count - 1] ^= 1
        try Data(bytes).write(to: URL(fileURLWithPath: path))
        #expect(throws: PosixError.self) { try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3)) }
        directory.endRecovery()
        try FileManager.default.removeItem(atPath: path)
        // Without an identity file, only an empty directory may be used.
        temporary.put("log-1")
        let error = #expect(throws: PosixError.self) {
            try directory.identity(clusterID: DataDirectoryTests.cluster, nodeID: NodeID(3))
        }
        expectEqual(error?.description.contains("identity file \"identity\""), true)
    }

    @Test func theDiskProbeMeasuresAndLeavesNoFiles() throws {
        let temporary = try TemporaryDirectory()
        let directory = try DataDirectory(path: temporary.path)
        for wantsDirect in [true, false] {
            let result = try DiskProbe.run(directory, wantsDirect: wantsDirect)
            #expect(result.typical > Nanoseconds(0))
            if !wantsDirect { #expect(!result.isDirect) }
        }
        expectEqual(temporary.files(), ["lock"])
    }
}
