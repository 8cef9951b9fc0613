import ArgumentParsing
import Base
import Client
import Database
import Posix
import Restoring
import Transfer

/// The new cluster of `kvctl snapshot restore` or `recover`. It is written one shard at a time, and keeps no state in RAM.
struct RestoredCluster {
    private let target: RestoreTarget
    private let id: ClusterID
    private let values: Values
    private var layout: ClusterFile?
    private(set) var verification: CrossShardVerification = CrossShardVerification()
    /// By shard.
    private(set) var keyCounts: [Int] = []
    private(set) var bytes: Int = 0

    init(_ values: Values) throws(Failure) {
        target = try RestoreTarget(values[Tool.data])
        id = ClusterUp.generateClusterID()
        self.values = values
    }

    var keys: Int { keyCounts.reduce(0, +) }
    private var nodeCount: Int { layout?.nodes.count ?? 0 }

    /// Writes the next shard, and returns the size of its files. By default, every shard gets as many nodes as the first one had voters.
    @discardableResult
    mutating func add(_ machine: StateMachine, voters: Int?, shardCount: Int, stateBytes: Int) throws(Failure) -> Int {
        let request: ClusterFile.Request = ClusterFile.Request(
            nodes: values[ifGiven: Tool.restoredNodes] ?? voters, shards: shardCount,
            clientPort: values[ifGiven: Tool.clientPort], peerPort: values[ifGiven: Tool.peerPort])
        let cluster: ClusterFile = if let layout { layout } else { try ClusterFile(request, clusterID: id) }
        layout = cluster
        verification.add(machine)
        machine.beginRestoredHistory(random: SystemClock.entropy())
        machine.dropPause()
        let size: Int = try target.writeShard(
            machine, of: cluster, clusterID: id, stateBytes: stateBytes, isQuiet: values[Tool.json])
        bytes += size
        keyCounts.append(machine.keyCountOfAllDatabases)
        return size
    }

    func finish() throws(Failure) {
        guard let layout else { unreachable("a cluster has at least one shard") }
        try target.finish(layout)
    }

    // MARK: reporting

    var text: String { summary + target.holdHint + startHint }

    var summary: String {
        "\(account.text)\n'\(target.path)' holds cluster \(id) of \(counted(nodeCount, "node")), \(byteSize(Int64(bytes)))\n"
    }

    var startHint: String { "start it:  kvctl --data \(shellWord(target.path)) cluster up --detach\n" }

    func fields(replacing old: ClusterID) -> Fields {
        ["directory": target.path, "cluster": id, "nodes": nodeCount, "oldCluster": old]
    }

    var account: KeyAccount { target.account }
}

extension StateMachine {
    var keyCountOfAllDatabases: Int { (0..<Execution.databases).reduce(0) { $0 + keyCount($1) } }
}
