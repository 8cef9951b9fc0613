import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// Sending state files to followers, and what nodes know of each other's disks.
final class StateTransferDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("serving", serving), exercise("malformedFrames", malformedFrames), exercise("fetching", fetching),
            exercise("unusableFiles", unusableFiles) { $0.stateFiles.retryDelay = .milliseconds(600) },
            exercise("unreadableFile", unreadableFile), exercise("sharedDisk", sharedDisk),
            exercise("twoUnreadableFiles", twoUnreadableFiles),
        ]
    }

    private typealias File = (name: FileName, content: StoredBytes, id: Int, index: Int)

    private var retryDelay: Nanoseconds { world.options.stateFiles.retryDelay }
    private var requests: [PeerTap.Frame] { wire.frames.filter { $0.type == .stateFileRequest } }
    private var rejoining: Nanoseconds { nodeOptions.dialRetryMax + raft.heartbeatInterval * 2 }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.stateFiles.chunkBytes, options.stateFiles.fetchChunkBytes) = (4096, 4096)
        (options.stateFiles.tailBytes, options.stateFiles.retryDelay) = (0, .milliseconds(200))
    }

    override func begin() throws(Violation) {
        try super.begin()
        // These drills ask for state files in several ways, and count them themselves. `BudgetChecker` allows that after a warning.
        leader.warningCount += 1
    }

    @discardableResult private func save(bytes: Int = 10) throws(Violation) -> File {
        try write(at: leader, bytes: bytes, within: promptly * 8)
        try ask(leader, "SAVE", gives: .ok, within: promptly * 10)
        let name: FileName = leader.disk.stateFiles.last ?? NodeIdentity.fileName
        let content: StoredBytes = StoredBytes(leader.disk.files[name]?.bytes ?? [])
        return (name, content, content.number(at: 40) | content.number(at: 44) << 32, content.number(at: 48))
    }

    /// Stops a follower, and compacts the entries that it needs next.
    private func outrun(_ follower: Machine, bytes: Int = 10) throws(Violation) -> (older: File, newer: File) {
        try crash(follower)
        defer { (wire.frames, follower.harness.log) = ([], []) }
        return (try save(), try save(bytes: bytes))
    }

    private func request(_ id: Int, index: Int = 0, offset: Int = 0, count: Int = 4096) -> StoredBytes {
        StoredBytes().u64(id, index, offset).u32(count)
    }

    /// Sends frames from a follower to the leader, and compares the chunks that come back.
    private func exchange(
        _ payloads: [StoredBytes], as type: PeerFrameType = .stateFileRequest, for expected: [StoredBytes] = [], line: Int = #line
    ) throws(Violation) {
        let (follower, target): (Machine, NodeID) = (followers[0], leader.id)
        wire.frames = []
        for payload in payloads { _ = follower.node?.send(type, payload.bytes, to: target, into: &follower.effects) }
        world.requestTurn(follower, at: world.time)
        try wait(promptly * 2)
        let found: [[UInt8]] = wire.frames.filter { $0.type == .stateFilePiece && $0.to == follower.index }.map(\.payload)
        try require(found == expected.map(\.bytes), "line \(line): the leader sends the chunks \(found.map { $0.prefix(24) })")
    }

    /// A request gets its bytes or "no such file". The leader keeps the log after a requested file, and writes a missing file.
    func serving() throws(Violation) {
        let (older, newer, none): (File, File, StoredBytes) = (try save(), try save(), StoredBytes().u64(0, 0, 0))
        func chunk(_ file: File, _ offset: Int = 0, _ count: Int = 4096) -> StoredBytes {
            StoredBytes().u64(file.id, 12288, offset).raw(file.content.part(offset, count).bytes)
        }
        func requireState(entries: Int, saves: Int, base: Int) throws(Violation) {
            try require(
                info(leader, "everything"),
                ["raft_last_index": newer.index + entries, "rdb_saves": saves, "log_first_index": base + 1])
        }
        try undisturbed { () throws(Violation) in
            try exchange(
                [request(older.id, offset: 4096, count: 1 << 20), request(0), request(0, index: newer.index)],
                for: [chunk(older, 4096, 8192), chunk(newer), chunk(newer)])
            try exchange(
                [
                    request(1, index: 99), request(newer.id, offset: 12288), request(0, offset: 1 << 56 - 4096),
                    request(1, count: 0),
                ], for: [none, none, none])
            try exchange(Array(repeating: request(0), count: 16), for: Array(repeating: chunk(newer), count: 16))
            try exchange([StoredBytes().u64(1, 1 << 56 - 1, 1 << 56 - 1), StoredBytes().u64(0, 0, 0, 0)], as: .stateFilePiece)
        }
        try requireState(entries: 0, saves: 2, base: older.index)
        for (saves, base) in [(2, older.index), (3, newer.index)] {
            try exchange([request(0, index: newer.index + 1)], for: [none])
            try requireState(entries: 1, saves: saves, base: base)
        }
        try save()
        try requireState(entries: 2, saves: 4, base: newer.index)
        try wait(retryDelay)
        let last: File = try save()
        try exchange([request(last.id, count: 0)])
        try expectLog(leader, .error, "node \(followers[0].id) says that \(last.name) is damaged")
        try requireState(entries: 3, saves: 6, base: newer.index + 2)
        try require(leader.disk.stateFiles.last == last.name, "the replacement of a damaged file is removed with it")
    }

    /// A request or chunk that is out of range closes the link, and so does a seventeenth outstanding request.
    func malformedFrames() throws(Violation) {
        try save()
        leader.harness.getsBadFrames = true
        let bad: [StoredBytes] = [
            request(0).part(0, 27), request(0).raw([0]), request(0, offset: 1), request(0, count: 1), request(0, offset: 1 << 56),
            request(0, count: 1 << 20 + 4096),
        ]
        let chunks: [StoredBytes] = [
            StoredBytes().u64(1, 1), StoredBytes().u64(1, 1 << 56, 0), StoredBytes().u64(0, 0, 1), StoredBytes().u64(1, 9, 2, 0),
        ]
        for (place, payloads) in ((chunks + bad).map { [$0] } + [Array(repeating: request(0), count: 17)]).enumerated() {
            let isChunk: Bool = place < chunks.count
            try exchange(payloads, as: isChunk ? .stateFilePiece : .stateFileRequest)
            try expectLog(
                leader, .warning, "closed the link with node …: a state file \(isChunk ? "chunk" : "request") is malformed…")
            try expect("a new link", within: rejoining) { isLinked(leader) }
            try wait(promptly)
            try settle()
        }
    }

    /// A follower asks for each chunk once, four at a time and no faster than it writes, and resumes after a broken link.
    func fetching() throws(Violation) {
        let follower: Machine = anyFollower()
        for breaks in [false, true] {
            let (older, file): (File, File) = try outrun(follower, bytes: 70_000)
            var (window, writes): (Int, Int) = (0, 0)
            follower.harness.observe = { [unowned follower] _ in writes = max(writes, follower.disk.growing.count) }
            try simulation.nodeDriver.start(follower)
            try expectLog(
                follower, .info, "fetching a state file from node \(leader.id): its log starts after entry …", within: rejoining)
            let (began, size): (Instant, Int) = (world.time, file.content.bytes.count)
            try expect("six requests", within: promptly) { requests.count >= 6 }
            if breaks { simulation.network.reset(links(follower, leader)[0]) }
            try expect("an installation", within: breaks ? rejoining : promptly * 5) { follower.node?.stateFilesInstalled == 1 }
            try expectLog(
                follower, .notice,
                "installed the state file of node \(leader.id) through entry \(file.index): \(size / 1024) KiB, \((world.time - began).rawValue / 1_000_000) ms"
            )
            var outstanding: Int = 0
            for frame in wire.frames {
                outstanding += frame.type == .stateFileRequest ? 1 : frame.type == .stateFilePiece ? -1 : 0
                window = max(window, outstanding)
            }
            let expected: [[UInt8]] = stride(from: 0, to: size, by: 4096).map {
                request($0 == 0 ? 0 : file.id, index: older.index, offset: $0).bytes
            }
            try require(
                breaks ? requests.count <= expected.count + 4 : requests.map(\.payload) == expected && window == 4 && writes <= 9,
                "\(requests.count) requests for \(size) bytes, up to \(window) at a time, with \(writes) writes in flight")
            try wait(promptly)
            try require(follower.disk.stateFiles == [file.name] && follower.node?.leak == nil, "the follower keeps its old state")
            try require(
                info(follower, "persistence"), ["rdb_changes_since_last_save": 0, "rdb_saves": 0, "state_file_bytes": size])
            try wait(retryDelay)
        }
    }

    /// A follower reports a wrong file to its owner, but not its own failures. It waits before it retries, except for a newer term.
    func unusableFiles() throws(Violation) {
        let follower: Machine = anyFollower()
        leader.hasCorruptStateFile = true
        let table: [(patch: StoredBytes.Patch, reason: String, isReported: Bool)] = [
            ([32: 9], "… it belongs to node 9, …", true), ([36: 1], "…, group 1, …", true),
            ([48: 1], "… ends with entry 1 of …", true),
            ([60: 1], "its last term is newer than this node's term", false), ([:], "the disk is full", false),
            ([:], "… the disk can't read it", false),
        ]
        for (patch, reason, isReported) in table {
            let (file, waits): (File, Bool) = (try outrun(follower).newer, isReported || patch.isEmpty)
            leader.disk.install(
                file.name, bytes: file.content.part(0, 4092).patched(patch).checksummed().bytes + file.content.bytes[4096...])
            try simulation.nodeDriver.start(follower)
            try expectLog(follower, .info, "fetching …", within: rejoining)
            follower.nextResourceReportAt = .never
            if reason.hasSuffix("full") { follower.disk.capacity = 0 } else { follower.disk.speed.failedReadsOneIn = 1 }
            try expectLog(follower, waits ? .error : .info, "can't use the state file of node \(leader.id): \(reason)")
            let failedAt: Instant = world.time
            (follower.disk.capacity, follower.disk.speed.failedReadsOneIn) = (.max, 0)
            leader.disk.install(file.name, bytes: file.content.bytes)
            if waits { try wait(promptly) }
            try require(follower.disk.files[file.name] == nil, "the follower keeps a file that it can't use")
            let reports: [[UInt8]] = requests.map(\.payload).filter { $0.suffix(12).allSatisfy { $0 == 0 } }
            try require(reports.count == (isReported ? 1 : 0), "\(reports.count) damage reports after '\(reason)'")
            try settle(after: (waits ? retryDelay : promptly) + raft.electionTimeoutMin)
            try require(!waits || world.time - failedAt >= retryDelay, "the follower retries too early after '\(reason)'")
            try wait(retryDelay)
        }
    }

    /// If the quorum depends on a follower that needs the leader's only state file, a read error delays it but no more.
    func unreadableFile() throws(Violation) {
        let (source, follower, third): (Machine, Machine, Machine) = (leader, followers[0], followers[1])
        let (older, file): (File, File) = try outrun(follower)
        try exchange([request(older.id, count: 0)])
        try crash(third)
        source.disk.speed.failedReadsOneIn = 1
        try simulation.nodeDriver.start(follower)
        var failedAt: [Instant] = []
        for _ in 0..<2 {
            try expectLog(source, .error, "\(file.name) can't be read: the disk can't read it", within: rejoining * 3)
            failedAt.append(world.time)
        }
        try require(failedAt[1] - failedAt[0] >= retryDelay, "an unreadable file is offered again too early")
        source.disk.speed.failedReadsOneIn = 0
        try elect()
        try require(source.disk.stateFiles.contains(file.name), "an intact state file is removed")
        try save()
        try restart(third)
    }

    /// The same holds if read errors hit both state files and the attempt to replace the newer one.
    func twoUnreadableFiles() throws(Violation) {
        let (source, follower, third): (Machine, Machine, Machine) = (leader, followers[0], followers[1])
        let older: File = try outrun(follower).older
        try crash(third)
        source.disk.speed.failedReadsOneIn = 1
        try simulation.nodeDriver.start(follower)
        try expectLog(source, .error, "\(older.name) can't be read: …", within: rejoining * 3)
        source.disk.speed.failedReadsOneIn = 0
        try settle(after: .milliseconds(20_000))
        try restart(third)
    }

    /// Nodes on one file system add up their reserves, and a refusal names each node that is short.
    func sharedDisk() throws(Violation) {
        func report(_ free: Int) throws(Violation) {
            for machine in machines + machines {
                machine.nextResourceReportAt = .never
                world.post(.event(.diskSpace(free: UInt64(free), fileSystem: machine.index == 1 ? 8 : 7)), to: machine)
            }
            try wait(keepaliveInterval + raft.heartbeatInterval * 2)
        }
        // The seal of an idle log would count as growth.
        try wait(.milliseconds(1_600))
        let reserve: Int = 2 * (1 << 20 + 3 * (leader.node?.machine.usedMemory ?? 0) + 65536)
        try undisturbed { () throws(Violation) in for free in [1 << 30, reserve] { try report(free) } }
        try report(reserve - 1)
        let text: String = "has \(reserve >> 20) MiB of disk free and needs a reserve of \(reserve >> 20 + 1) MiB"
        for machine in machines {
            try ask(machine, "SET a b", fails: "DISKFULL node 1 \(text), node 3 \(text); node \(machine.id) uses")
        }
        try report(1 << 30)
    }
}
