import Base
import Client
import Database
import Glibc
import Node
import Storage

/// The data directory of a cluster that is being restored. What makes a node's directory one (its identity) is written when all states are there, what makes
/// the whole a cluster (`cluster.json`) at the very end: an interrupted restoration leaves nothing that starts. One that fails is removed.
final class RestoreTarget {
    let path: String
    private let descriptor: Int32
    private let isNew: Bool
    private var directories: [String] = []
    private var files: [String] = []
    private var identities: [(node: ClusterFile.Node, identity: NodeIdentity)] = []
    private var isWhole = false

    /// Makes the directory, or takes an empty one.
    init(_ path: String) throws(Failure) {
        self.path = path
        isNew = isAbsent(path)
        try makeDirectory(path)
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the directory '\(path)'") }
        // From here on deinit cleans up, which a directory of somebody else must not see.
        isWhole = true
        if flock(descriptor, LOCK_EX | LOCK_NB) != 0 { throw Failure("another kvctl is restoring into '\(path)'") }
        try RestoreTarget.requireEmpty(path)
        isWhole = false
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
        if !isWhole {
            for file in files { unlink(file) }
            for directory in directories { rmdir(directory) }
            if isNew { rmdir(path) }
        }
        close(descriptor)
    }

    /// Writes the directories of all nodes of a cluster that begins with the state of `machine`.
    ///
    /// - Parameter stateBytes: the estimated size of one state file, for the progress bar.
    /// - Returns: the bytes of all state files.
    func write(
        _ machine: StateMachine, as cluster: ClusterFile, clusterID: ClusterID, stateBytes: Int, isQuiet: Bool
    ) throws(Failure) -> Int {
        var bar = ProgressBar("writing", isWanted: !isQuiet)
        defer { bar.clear() }
        var written = 0
        let estimate = stateBytes * cluster.nodes.count
        for node in cluster.nodes {
            let identity = NodeIdentity(clusterID: clusterID, nodeID: NodeID(UInt32(node.id)), salt: try ClusterUp.drawNumber())
            let directory = RestoredDirectory(
                machine, identity: identity, nodeCount: cluster.nodes.count, fileID: try ClusterUp.drawNumber())
            written += try write(directory, node) { bar.show(bytes: written + $0, of: max(estimate, written + $0)) }
        }
        try finish(cluster)
        return written
    }

    /// Writes a node's state.
    ///
    /// - Parameter progress: gets the bytes that are written of it.
    /// - Returns: the bytes of the file.
    private func write(_ contents: RestoredDirectory, _ node: ClusterFile.Node, _ progress: (Int) -> Void) throws(Failure) -> Int
    {
        let place = ClusterDirectory(path).directory(of: node)
        if mkdir(place, 0o755) != 0 { throw .system("can't create the directory '\(place)'") }
        directories.append(place)
        identities.append((node, contents.identity))
        guard let name = contents.stateFile else { return 0 }
        let file = try NewFile("\(place)/\(name)", replaces: false)
        files.append(file.path)
        var contents = contents
        while true {
            let actions = contents.next()
            if actions.isEmpty { throw Failure("the state file for node \(node.id) is incomplete") }
            for action in actions {
                switch action {
                case .extend(_, let offset, let block):
                    check(offset == file.bytesWritten, "a state file is written sequentially")
                    try file.write(block.buffer.view)
                case .publish:
                    try file.finish()
                    return file.bytesWritten
                case .create, .write, .rename, .remove, .read, .discard: check(false, "a state file is extended and published")
                }
            }
            progress(file.bytesWritten)
        }
    }

    /// Makes it a cluster.
    private func finish(_ cluster: ClusterFile) throws(Failure) {
        let members = MemberList(identities.map(\.identity.nodeID))
        for (node, identity) in identities {
            // The identity last: it makes the directory a node's.
            for (name, bytes) in [(MemberList.fileName, members.encode()), (NodeIdentity.fileName, identity.encode())] {
                let file = try NewFile("\(ClusterDirectory(path).directory(of: node))/\(name)", replaces: false)
                files.append(file.path)
                try file.write(bytes)
                try file.finish()
            }
        }
        // The nodes' directories are durable before the file that makes them a cluster.
        if fsync(descriptor) != 0 { throw .system("can't sync the directory '\(path)'") }
        files += ["\(path)/cluster.json", "\(path)/cluster.json.tmp"]
        var cluster = cluster
        cluster.hasData = true
        try ClusterDirectory(path).write(cluster)
        isWhole = true
    }
}
