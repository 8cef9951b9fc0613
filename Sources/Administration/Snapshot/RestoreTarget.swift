import ArgumentParsing
import Base
import Client
import Database
import Glibc
import Node
import Posix
import Restoring
import Storage
import Transfer

/// The data directory of a cluster being restored.
///
/// The write order ensures that an interrupted restore can't be started: all state files first, then the node identities, then
/// `cluster.json`. If the restore fails, everything written is deleted.
final class RestoreTarget {
    typealias WrittenFile = (bytes: Int, account: KeyAccount)

    let path: String
    /// Of the shards written so far, each counted once.
    private(set) var account: KeyAccount = KeyAccount()
    /// The newest of the shards written so far.
    private var version: ClusterVersion = .first
    private let descriptor: Int32
    private let isNew: Bool
    private var directories: [String] = []
    private var files: [String] = []
    private var identities: [(node: ClusterFile.Node, identity: NodeIdentity)] = []
    /// If false, deinit deletes everything that the restore wrote.
    private var keepsFiles = false

    /// Creates the directory, or uses an existing empty one.
    init(_ path: String) throws(Failure) {
        self.path = path
        isNew = isAbsent(path)
        try makeDirectory(path)
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the directory '\(path)'") }
        // From here on, a throw runs deinit, which must not clean up a directory that is in use or not empty.
        keepsFiles = true
        if flock(descriptor, LOCK_EX | LOCK_NB) != 0 { throw Failure("another kvctl is restoring into '\(path)'") }
        try RestoreTarget.requireEmpty(path)
        keepsFiles = false
    }

    private static func requireEmpty(_ path: String) throws(Failure) {
        let directory = ClusterDirectory(path)
        if let cluster = try directory.fileIfPresent() {
            let running = cluster.nodes.filter { directory.process(of: $0) != nil }
            let state =
                running.isEmpty ? "" : ", which is running (" + running.map { "node \($0.id)" }.joined(separator: ", ") + ")"
            throw Failure("'\(path)' holds cluster \(cluster.clusterID)\(state); restore into a new directory: --data DIR")
        }
        guard let first = try directoryEntries(path).first else { return }
        throw Failure(
            first.hasPrefix("node-")
                ? "'\(path)' contains '\(first)' but no cluster.json, so an earlier restore was interrupted; remove the directory and restore again"
                : "'\(path)' is not empty ('\(first)'); restore into a new directory: --data DIR")
    }

    deinit {
        if !keepsFiles {
            for file in files { unlink(file) }
            for directory in directories { rmdir(directory) }
            if isNew { rmdir(path) }
        }
        close(descriptor)
    }

    /// Writes the state files of the shard that `machine` holds, and returns their total size. Call `finish` after the last shard.
    ///
    /// - Parameter stateBytes: the estimated size of one state file, for the progress bar.
    func writeShard(
        _ machine: StateMachine, of cluster: ClusterFile, clusterID: ClusterID, stateBytes: Int, isQuiet: Bool
    ) throws(Failure) -> Int {
        let nodes: [ClusterFile.Node] = cluster.nodes(in: machine.shard?.record.shard ?? .first)
        version = max(version, machine.clusterVersion)
        machine.resetMembersOfOtherShards(nodeCount: nodes.count)
        var bar = ProgressBar("writing", isWanted: !isQuiet)
        defer { bar.clear() }
        var written = 0
        let estimate = stateBytes * nodes.count
        for node in nodes {
            let identity = NodeIdentity(clusterID: clusterID, nodeID: NodeID(UInt32(node.id)), salt: SystemClock.entropy())
            let directory = RestoredDirectory(
                machine, identity: identity, nodeCount: nodes.count, fileID: SystemClock.entropy())
            let file: WrittenFile = try write(directory, node) { bar.show(bytes: written + $0, of: max(estimate, written + $0)) }
            written += file.bytes
            if node.id == nodes[0].id { account.add(file.account) }
        }
        return written
    }

    /// Writes one node's state file.
    ///
    /// - Parameter progress: receives the bytes written so far.
    private func write(_ contents: RestoredDirectory, _ node: ClusterFile.Node, _ progress: (Int) -> Void) throws(Failure)
        -> WrittenFile
    {
        let place = ClusterDirectory(path).directory(of: node)
        if mkdir(place, Directories.privateMode) != 0 { throw .system("can't create the directory '\(place)'") }
        directories.append(place)
        identities.append((node, contents.identity))
        guard let name = contents.stateFile else { return (0, contents.account) }
        let file = try NewFile("\(place)/\(name)", replaces: false)
        files.append(file.path)
        return try RestoreTarget.write(contents, to: file, progress)
    }

    static func write(_ contents: RestoredDirectory, to file: NewFile, _ progress: (Int) -> Void) throws(Failure) -> WrittenFile {
        var contents = contents
        while true {
            let actions = contents.next()
            if actions.isEmpty { throw Failure("the state file for node \(contents.identity.nodeID) is incomplete") }
            for action in actions {
                switch action {
                case .extend(_, let offset, let block):
                    check(offset == file.bytesWritten, "a state file is written sequentially")
                    try file.write(block.buffer.view)
                case .publish:
                    try contents.account.requireBalance("The state file for node \(contents.identity.nodeID) was not written")
                    try file.finish()
                    return (file.bytesWritten, contents.account)
                case .create, .write, .rename, .remove, .read, .discard: unreachable("a state file is extended and published")
                }
            }
            progress(file.bytesWritten)
        }
    }

    /// Empty unless the data could go back to an earlier release.
    var holdHint: String {
        guard version < .newest && Release.holdableVersions.contains(Int(version.rawValue)) else { return "" }
        return "The data has cluster version \(version). To keep a way back to its release, start every node with "
            + "--hold-version \(version).\n"
    }

    /// Writes the member lists, the identities and `cluster.json`.
    func finish(_ cluster: ClusterFile) throws(Failure) {
        for (node, identity) in identities {
            let members = MemberList(cluster.nodes(in: cluster.shard(ofNode: node.id)).map { NodeID(UInt32($0.id)) })
            // The identity goes last, because it marks the node directory as valid.
            for (name, bytes) in [(MemberList.fileName, members.encode()), (NodeIdentity.fileName, identity.encode())] {
                let file = try NewFile("\(ClusterDirectory(path).directory(of: node))/\(name)", replaces: false)
                files.append(file.path)
                try file.write(bytes)
                try file.finish()
            }
        }
        // The node directories must be durable before `cluster.json` is.
        if fsync(descriptor) != 0 { throw .system("can't sync the directory '\(path)'") }
        files += ["\(path)/cluster.json", "\(path)/cluster.json.tmp"]
        var cluster = cluster
        cluster.hasData = true
        try ClusterDirectory(path).write(cluster)
        keepsFiles = true
    }
}
