import Base
import Client
import Database
import Glibc
import Posix
import Restoring
import Storage

/// The data directories of a replacement's nodes while they are not in use. They lie in a hidden directory until every other shard
/// has accepted them, so those of an interrupted attempt can't be started, and the next attempt deletes them.
struct ReplacementFiles {
    let path: String

    /// The caller holds the lock of `parent`.
    init(in parent: String, of shard: ShardID) throws(Failure) {
        path = "\(parent)/.replacing-\(shard)"
        try makeDirectory(path)
        try removeContents()
    }

    func directory(of node: NodeID) -> String { "\(path)/node-\(node)" }

    func removeContents() throws(Failure) {
        for node in try directoryEntries(path) {
            for file in try directoryEntries("\(path)/\(node)") { unlink("\(path)/\(node)/\(file)") }
            if rmdir("\(path)/\(node)") != 0 { throw .system("can't remove '\(path)/\(node)'") }
        }
    }

    func write(_ machine: StateMachine, for nodes: [NodeID], in clusterID: ClusterID, isQuiet: Bool) throws(Failure) {
        var bar: ProgressBar = ProgressBar("writing", isWanted: !isQuiet)
        defer { bar.clear() }
        var written: Int = 0
        for node in nodes {
            let place: String = directory(of: node)
            if mkdir(place, Directories.privateMode) != 0 { throw .system("can't create the directory '\(place)'") }
            let identity: NodeIdentity = NodeIdentity(clusterID: clusterID, nodeID: node, salt: SystemClock.entropy())
            let contents: RestoredDirectory = RestoredDirectory(
                machine, identity: identity, voters: nodes, fileID: SystemClock.entropy())
            guard let name = contents.stateFile else { unreachable("a replacement has applied an entry") }
            written += try RestoreTarget.write(contents, to: try NewFile("\(place)/\(name)", replaces: false)) {
                bar.show(bytes: written + $0, of: max(machine.usedMemory * nodes.count, written + $0))
            }.bytes
            for (name, bytes) in [(MemberList.fileName, MemberList(nodes).encode()), (NodeIdentity.fileName, identity.encode())] {
                let file: NewFile = try NewFile("\(place)/\(name)", replaces: false)
                try file.write(bytes)
                try file.finish()
            }
        }
        try syncDirectory(path)
    }

    static func move(_ from: String, to: String) throws(Failure) {
        if rename(from, to) != 0 { throw .system("can't rename '\(from)' to '\(to)'") }
    }
}
