import Base
import Client
import Database
import RESP

/// The masters of a Redis Cluster and their slots, as one node reports them.
struct RedisSlots: Equatable {
    /// In the order of their first slots.
    private(set) var masters: [Address] = []
    /// For each slot, an index of `masters`.
    private(set) var owners: [Int] = Array(repeating: -1, count: KeySlot.count)
    private(set) var replicas: [Address] = []
    /// The node ids of `masters`. Two nodes may report different addresses for one master.
    private var ids: [String] = []

    static func == (a: RedisSlots, b: RedisSlots) -> Bool { a.ids == b.ids && a.owners == b.owners }

    init(_ link: MirrorLink) throws(MirrorError) {
        var ranges: [SlotRange] = []
        for element in try link.ask("CLUSTER", "SLOTS").elements ?? [] {
            guard let range = SlotRange(element, seenFrom: link.address) else {
                throw .interrupted("\(link.name) sent a malformed reply to CLUSTER SLOTS")
            }
            ranges.append(range)
            replicas += range.replicas
        }
        for range in ranges.ordered(by: { $0.slots.lowerBound < $1.slots.lowerBound }) {
            let index: Int = ids.firstIndex(of: range.id) ?? ids.count
            if index == ids.count {
                ids.append(range.id)
                masters.append(range.master)
            }
            for slot in range.slots { owners[slot] = index }
        }
        if owners.contains(-1) { throw .interrupted("\(link.name) reports hash slots that have no master") }
    }
}

/// An element of the reply to CLUSTER SLOTS.
struct SlotRange {
    let slots: ClosedRange<Int>
    let master: Address
    /// The master's node id.
    let id: String
    let replicas: [Address]

    init?(_ element: Reply, seenFrom asked: Address) {
        let parts: [Reply] = element.elements ?? []
        guard parts.count >= 3, case .integer(let first) = parts[0], case .integer(let last) = parts[1],
            first >= 0, first <= last, last < KeySlot.count, let master = SlotRange.address(parts[2], seenFrom: asked)
        else { return nil }
        slots = Int(first)...Int(last)
        self.master = master
        id = parts[2].elements?.dropFirst(2).first?.text ?? "\(master)"
        replicas = parts.dropFirst(3).compactMap { SlotRange.address($0, seenFrom: asked) }
    }

    /// A node without a host is on the host that was asked.
    private static func address(_ node: Reply, seenFrom asked: Address) -> Address? {
        guard let parts = node.elements, parts.count >= 2, case .integer(let number) = parts[1],
            let port = UInt16(exactly: number)
        else { return nil }
        let host: String = parts[0].text ?? ""
        return Address(host: host.isEmpty ? asked.host : host, port: port)
    }
}
