import Base

/// A membership change. Each one changes at most one voter, so every old quorum overlaps every new quorum (thesis, section 4.1).
package enum MembershipChange: Equatable, Sendable {
    /// Adds a learner with this address and the next unused id.
    case add(address: String)
    /// Turns a learner into a voter.
    case promote(NodeID)
    /// Removes a member. Its id is never reused.
    case remove(NodeID)
}

extension Configuration {
    /// Returns the configuration after a valid change.
    ///
    /// - Parameter known: addresses for members that have none in this configuration.
    package func changed(by change: MembershipChange, known: [NodeID: String] = [:]) -> Configuration {
        check(!isJoint, "a single-member change never starts from a joint configuration")
        var (voters, learners, newest) = (voters, learners, max(newestID, members[members.count - 1]))
        var addresses = known
        for (node, address) in zip(members, self.addresses) where !address.isEmpty { addresses[node] = address }
        switch change {
        case .add(let address):
            newest = NodeID(newest.rawValue + 1)
            learners.append(newest)
            addresses[newest] = address
        case .promote(let node):
            check(learners.contains(node), "only a learner is promoted")
            learners.removeAll { $0 == node }
            voters.append(node)
        case .remove(let node):
            check(members.contains(node), "only a member is removed")
            learners.removeAll { $0 == node }
            voters.removeAll { $0 == node }
        }
        return Configuration(voters: voters, learners: learners, addresses: addresses, newestID: newest)
    }

    /// The number of nodes that are voters in only one of the two configurations.
    package func voterDifferenceCount(from other: Configuration) -> Int {
        voters.filter { !other.voters.contains($0) }.count + other.voters.filter { !voters.contains($0) }.count
    }

    // MARK: Encoding

    /// The payload of a `configuration` entry.
    package var payload: [UInt8] { ByteBuffer.bytes(encode(into:)) }

    /// Appends the three sets, each with its count, the newest id, and the members' addresses, each with its length.
    package func encode(into buffer: ByteBuffer) {
        for set in [voters, outgoing, learners] {
            buffer.append(byte: UInt8(set.count))
            for node in set { buffer.append(integer: node.rawValue) }
        }
        buffer.append(integer: newestID.rawValue)
        for address in addresses {
            buffer.append(byte: UInt8(address.utf8.count))
            buffer.append(text: address)
        }
    }

    /// Decodes an entry's payload. Returns nil if it is malformed.
    package init?(payload: Payload) { self.init(payload: payload.array) }

    @_disfavoredOverload
    package init?(payload: [UInt8]) {
        let found = payload.withView { view -> Configuration? in
            var reader = ByteReader(view)
            guard let found = Configuration(from: &reader), reader.remaining == 0 else { return nil }
            return found
        }
        guard let found else { return nil }
        self = found
    }

    /// Reads what `encode` wrote. Zeros after the sets mean that there are no addresses.
    package init?(from reader: inout ByteReader) {
        var sets: [[NodeID]] = []
        for _ in 0..<3 {
            guard let set = Self.readSet(&reader) else { return nil }
            sets.append(set)
        }
        let members = Self.sortedOnce(sets[0] + sets[1] + sets[2])
        guard !sets[0].isEmpty, members.count <= Self.membersMax,
            !sets[2].contains(where: { sets[0].contains($0) || sets[1].contains($0) }),
            let newest = reader.integer(UInt32.self)
        else { return nil }
        var addresses: [NodeID: String] = [:]
        for node in members {
            guard let count = reader.integer(UInt8.self), let address = reader.bytes(Int(count)),
                !(0..<address.count).contains(where: { address[$0] <= 0x20 || address[$0] > 0x7E })
            else { return nil }
            if count > 0 { addresses[node] = address.text }
        }
        self.init(
            voters: sets[0], outgoing: sets[1], learners: sets[2], addresses: addresses, newestID: NodeID(newest))
    }

    private static func readSet(_ reader: inout ByteReader) -> [NodeID]? {
        guard let count = reader.integer(UInt8.self), count <= membersMax else { return nil }
        var set: [NodeID] = []
        for _ in 0..<count {
            guard let node = reader.integer(UInt32.self), node > 0, set.last.map({ $0 < NodeID(node) }) ?? true else {
                return nil
            }
            set.append(NodeID(node))
        }
        return set
    }
}
