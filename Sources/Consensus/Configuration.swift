import Base

/// The members of the group, and the definition of a quorum. All counting of votes and replicas goes through this type.
package struct Configuration: Equatable, Sendable {
    /// Members that vote, ascending. In joint consensus: the incoming set (C-new; paper, section 6).
    package private(set) var voters: [NodeID]
    /// The voters that are leaving, in joint consensus (C-old); empty otherwise.
    package private(set) var outgoing: [NodeID]
    /// Members that get the log and don't vote (thesis, section 4.2.1), ascending.
    package private(set) var learners: [NodeID]
    /// All members, ascending, without duplicates.
    package private(set) var members: [NodeID]
    /// The address of each of `members`, or an empty string if unknown. Consensus stores addresses but does not interpret them.
    package private(set) var addresses: [String]
    /// The largest id that any member ever had, so that ids are never reused. Zero until the first membership change.
    package private(set) var newestID: NodeID

    /// A group has at most this many members: quorums are counted by plain loops.
    package static let membersMax = 15
    /// Enough for a host name and a port.
    package static let addressBytesMax = 255

    /// Creates a configuration. `voters` must not be empty; a learner must not be a voter.
    package init(
        voters: [NodeID], outgoing: [NodeID] = [], learners: [NodeID] = [], addresses: [NodeID: String] = [:],
        newestID: NodeID = NodeID(0)
    ) {
        self.voters = Self.sortedOnce(voters)
        self.outgoing = Self.sortedOnce(outgoing)
        self.learners = Self.sortedOnce(learners)
        let members = Self.sortedOnce(voters + outgoing + learners)
        self.members = members
        self.addresses = members.map { addresses[$0] ?? "" }
        self.newestID = newestID
        check(!voters.isEmpty, "a group has a voter")
        check(members.count <= Self.membersMax, "a group has at most \(Self.membersMax) members")
        check(!learners.contains { voters.contains($0) || outgoing.contains($0) }, "a learner does not vote")
        check(self.addresses.allSatisfy { $0.utf8.count <= Self.addressBytesMax }, "addresses are within the length limit")
    }

    /// The address of `node`. Empty if it is unknown or `node` is not a member.
    package func address(of node: NodeID) -> String { members.firstIndex(of: node).map { addresses[$0] } ?? "" }

    /// Whether this is a joint configuration, in which both sets of voters must agree.
    package var isJoint: Bool { !outgoing.isEmpty }

    /// Whether `node` votes, in either set.
    package func isVoter(_ node: NodeID) -> Bool { voters.contains(node) || outgoing.contains(node) }

    /// The size of a majority of the voters.
    package var majority: Int { voters.count / 2 + 1 }

    /// Whether the nodes that satisfy `holds` are a quorum: a majority of the voters, and also of the outgoing voters.
    package func isQuorum(_ holds: (NodeID) -> Bool) -> Bool {
        Self.isMajority(of: voters, holds) && (outgoing.isEmpty || Self.isMajority(of: outgoing, holds))
    }

    /// The largest index that a quorum has stored, given each member's match index.
    package func quorumIndex(_ match: (NodeID) -> LogIndex) -> LogIndex {
        let incoming = Self.majorityIndex(of: voters, match)
        return outgoing.isEmpty ? incoming : min(incoming, Self.majorityIndex(of: outgoing, match))
    }

    private static func isMajority(of set: [NodeID], _ holds: (NodeID) -> Bool) -> Bool {
        var count = 0
        for node in set where holds(node) { count += 1 }
        return count > set.count / 2
    }

    /// Counts instead of sorting: sets are tiny and this allocates nothing.
    private static func majorityIndex(of set: [NodeID], _ match: (NodeID) -> LogIndex) -> LogIndex {
        var best = LogIndex.zero
        for candidate in set {
            let index = match(candidate)
            if index > best, isMajority(of: set, { match($0) >= index }) { best = index }
        }
        return best
    }

    static func sortedOnce(_ nodes: [NodeID]) -> [NodeID] {
        var result: [NodeID] = []
        for node in nodes.sorted() where result.last != node { result.append(node) }
        return result
    }
}
