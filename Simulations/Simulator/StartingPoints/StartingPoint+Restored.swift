import Base
import Consensus
import Database
import Node
import Restoring
import Storage
import Structures

extension StartingPoint {
    /// A new cluster that starts from the restored state of each shard. Shards must already know their new size.
    init(_ states: [StateMachine], nodes: Int, random: inout RandomGenerator) {
        let clusterID = ClusterID(high: random.next(), low: random.next())
        (identities, files, groups) = ([], [], [])
        wall = states.map(\.time).max() ?? WallTime(microseconds: 0)
        for (number, machine) in states.enumerated() {
            let (index, term): (LogIndex, Term) = (machine.appliedIndex, machine.appliedTerm)
            for id in (1...nodes).map(ShardID(number).node) {
                let identity = NodeIdentity(clusterID: clusterID, nodeID: id, salt: random.next())
                identities.append(identity)
                files.append(Self.directory(of: identity, with: machine, nodes: nodes, random: &random))
            }
            let (isEmpty, digest): (Bool, Digest) = (index == .zero, machine.digest())
            let state: State = State(node: ShardID(number).node(1), appliedIndex: index, digest: digest.high ^ digest.low)
            groups.append(
                Group(
                    committedFrom: index, committedTerms: isEmpty ? [] : [term], knownBy: state.node,
                    knownIn: term, entryTerm: term, states: isEmpty ? [] : [state]))
        }
    }

    static func directory(
        of identity: NodeIdentity, with machine: StateMachine, nodes: Int, random: inout RandomGenerator
    ) -> [FileName: [UInt8]] {
        var directory = RestoredDirectory(machine, identity: identity, nodeCount: nodes, fileID: random.next())
        let made = MemoryDirectory()
        made.install(NodeIdentity.fileName, identity.encode())
        while true {
            let actions = directory.next(budgetBytes: 1 + random.index(below: 1 << 14))
            if actions.isEmpty { return made.files }
            for action in actions { made.perform(action) }
        }
    }
}
