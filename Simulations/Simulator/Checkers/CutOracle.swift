import Base
import DistributedSnapshot
import Node

/// Checks distributed snapshots against what really happened. It sees every frame sent and received, with vector clocks (Mattern,
/// 1989), every node's record, and every reply that left a node. The nodes do not have this knowledge, and the oracle trusts none
/// of their claims.
///
/// - *Causality*: when a node records, it depends on no event that another node had after its own record, directly or indirectly.
///   This also holds for snapshots that fail.
/// - *Contents*: a channel's recorded state is exactly the frames sent before the sender's record and received after the
///   receiver's, compared by checksum. The counts of delivered, in-flight and lost frames are correct.
/// - *Real time*: in a strict snapshot, a node sends no reply between its own record and the last node's.
struct CutOracle {
    /// A frame with Raft messages or commands.
    private struct Frame {
        let checksum: UInt32
        /// The sender's event count when it was sent, and the receiver's when it was received (0 if it was not).
        let sentAt: Int
        var receivedAt = 0
        /// The sender's vector clock when it was sent. Cleared on receipt.
        var clock: [Int]
        /// The sender's `runs` when it was sent.
        let runs: [UInt64]
    }

    /// One direction of one link, from its opening at the sender.
    private final class Channel {
        let from: Int
        let to: Int
        let incarnation: UInt64
        /// Its number among the channels that this incarnation of the sender opened to the receiver, from 1.
        let number: UInt64
        var frames: [Frame] = []
        var received = 0
        init(from: Int, to: Int, incarnation: UInt64, number: UInt64) {
            self.from = from
            self.to = to
            self.incarnation = incarnation
            self.number = number
        }
    }

    private struct Record {
        let at: Int
        let clock: [Int]
        /// Its position in the global order of records and replies.
        let order: UInt64
    }

    private struct Place: Hashable {
        let id: SnapshotID
        let machine: Int
    }

    private let count: Int
    /// The node of each machine.
    private var ids: [NodeID]
    /// The vector clock of each machine.
    private var clocks: [[Int]]
    /// For each machine: the newest incarnation of each node that its current incarnation depends on, directly or indirectly.
    private(set) var runs: [[UInt64]]
    /// All channels in the order of opening, and indexed by link and sending side.
    private var channels: [Channel] = []
    private var open: [UInt64: Channel] = [:]
    /// The number of channels opened by the sender's current incarnation, by sender and receiver.
    private var opened: [[UInt64]]
    private var records: [Place: Record] = [:]
    private var parts: [Place: SnapshotPart] = [:]
    /// For each machine: when it sent replies, oldest first.
    private var departures: [[UInt64]]
    private var order: UInt64 = 0
    /// The outcome of each snapshot whose initiator concluded it.
    private(set) var outcomes: [SnapshotID: SnapshotOutcome] = [:]
    /// The parts listed in manifests, except those of aborted snapshots.
    private(set) var named: [(id: SnapshotID, machine: Int)] = []
    /// What was missing from the most recent snapshot.
    private(set) var lastDefects = ""
    private(set) var strictCount = 0
    /// The number of in-flight frames in the checked snapshots.
    private(set) var framesInFlight = 0

    init(machines count: Int) {
        self.count = count
        ids = (1...count).map { NodeID(UInt32($0)) }
        clocks = Array(repeating: Array(repeating: 0, count: count), count: count)
        opened = Array(repeating: Array(repeating: 0, count: count), count: count)
        runs = opened
        departures = Array(repeating: [], count: count)
    }

    /// Call for each machine of a sharded cluster, whose ids are not consecutive.
    mutating func name(_ machine: Int, _ id: NodeID) { ids[machine] = id }

    private func index(of node: NodeID) -> Int {
        guard let index = ids.firstIndex(of: node) else { unreachable("a node in a snapshot has a machine") }
        return index
    }

    // MARK: events

    /// A node starts a new incarnation. Its channel numbers restart, but its vector clock stays, because what it knew may be on
    /// its disk.
    mutating func starts(_ machine: Int, run: UInt64) {
        opened[machine] = Array(repeating: 0, count: count)
        runs[machine] = (0..<count).map { $0 == machine ? run : 0 }
    }

    mutating func opens(_ machine: Int, to other: Int, incarnation: UInt64, link: Int, side: Int) {
        opened[machine][other] += 1
        let channel = Channel(from: machine, to: other, incarnation: incarnation, number: opened[machine][other])
        channels.append(channel)
        open[CutOracle.key(link, side)] = channel
    }

    mutating func sends(_ machine: Int, link: Int, side: Int, checksum: UInt32) throws(Violation) {
        guard let channel = open[CutOracle.key(link, side)] else {
            throw Violation(.cut, "node \(ids[machine]) sends on link \(link), which is not open")
        }
        clocks[machine][machine] += 1
        channel.frames.append(
            Frame(checksum: checksum, sentAt: clocks[machine][machine], clock: clocks[machine], runs: runs[machine]))
    }

    /// `side` is the sender's.
    mutating func delivers(_ machine: Int, link: Int, side: Int, checksum: UInt32) throws(Violation) {
        guard let channel = open[CutOracle.key(link, side)], channel.received < channel.frames.count,
            channel.frames[channel.received].checksum == checksum
        else {
            throw Violation(.cut, "node \(ids[machine]) receives a frame on link \(link) that was not sent or is out of order")
        }
        let place = channel.received
        for index in 0..<count { clocks[machine][index] = max(clocks[machine][index], channel.frames[place].clock[index]) }
        clocks[machine][machine] += 1
        for (index, run) in channel.frames[place].runs.enumerated() where index != machine && run > runs[machine][index] {
            runs[machine][index] = run
        }
        channel.frames[place].receivedAt = clocks[machine][machine]
        channel.frames[place].clock = []
        channel.received += 1
    }

    mutating func replies(_ machine: Int) {
        order += 1
        departures[machine].append(order)
    }

    mutating func records(_ machine: Int, _ id: SnapshotID) throws(Violation) {
        order += 1
        let record = Record(at: clocks[machine][machine], clock: clocks[machine], order: order)
        if records.updateValue(record, forKey: Place(id: id, machine: machine)) != nil {
            throw Violation(.cut, "node \(ids[machine]) records snapshot \(id) twice")
        }
        // A node may learn late of an aborted snapshot and still record. No manifest lists that part.
        if outcomes[id] == .aborted { return }
        for other in 0..<count where other != machine {
            guard let earlier = records[Place(id: id, machine: other)] else { continue }
            try compare(record, of: machine, earlier, of: other, id)
            try compare(earlier, of: other, record, of: machine, id)
        }
    }

    /// Everything that `one` knows about the sender must precede the sender's record.
    private func compare(
        _ one: Record, of machine: Int, _ other: Record, of sender: Int, _ id: SnapshotID
    ) throws(Violation) {
        if one.clock[sender] <= other.at { return }
        throw Violation(
            .cut,
            "snapshot \(id): node \(ids[machine]) knows event \(one.clock[sender]) of node \(ids[sender]), which recorded at \(other.at)"
        )
    }

    mutating func makes(_ machine: Int, _ part: SnapshotPart) {
        parts[Place(id: part.id, machine: machine)] = part
    }

    /// The number of snapshots that a machine recorded after `id`, by id or by time. The two orders may differ.
    func recordsAfter(_ id: SnapshotID, _ machine: Int) -> Int {
        let order = records[Place(id: id, machine: machine)]?.order ?? 0
        return records.count { $0.key.machine == machine && $0.key.id != id && ($0.key.id > id || $0.value.order > order) }
    }

    /// Checks a part that was read back from disk.
    func finds(_ part: SnapshotPart, _ machine: Int) throws(Violation) {
        if parts[Place(id: part.id, machine: machine)] == part { return }
        throw Violation(
            .cut, "snapshot \(part.id): the part that node \(ids[machine]) has stored differs from the one that it recorded")
    }

    // MARK: checks

    mutating func concludes(_ manifest: SnapshotManifest) throws(Violation) {
        outcomes[manifest.id] = manifest.outcome
        var defects = manifest.missing.map { "node \($0.node) is missing: \($0.reason)" }
        for channel in manifest.channels where !channel.isExact {
            defects.append("channel \(channel.from.node) -> \(channel.to) is not exact")
        }
        lastDefects = defects.joined(separator: ", ")
        if manifest.isStrict { strictCount += 1 }
        if let contradiction = manifest.contradictions.first {
            throw Violation(.cut, "snapshot \(manifest.id) contradicts itself: \(contradiction)")
        }
        if manifest.outcome != .aborted {
            named += manifest.parts.map { (manifest.id, index(of: $0.nodeIncarnation.node)) }
        }
        for part in manifest.parts { try verify(part, manifest) }
        for channel in manifest.channels { try verify(channel, manifest) }
        if manifest.isStrict { try checkRealTime(manifest) }
    }

    /// Checks the recorded contents of the channels to one node.
    private mutating func verify(_ part: SnapshotManifest.Part, _ manifest: SnapshotManifest) throws(Violation) {
        let receiver = index(of: part.nodeIncarnation.node)
        guard let stored = parts[Place(id: manifest.id, machine: receiver)], stored.summary == part.summary else {
            throw Violation(
                .cut, "snapshot \(manifest.id): node \(ids[receiver]) did not record the part that the manifest lists")
        }
        for source in part.summary.sources where manifest.parts.contains(where: { $0.nodeIncarnation.node == source.from }) {
            let sender = index(of: source.from)
            var found: [UInt32] = []
            var isTruncated = false
            for (channel, content) in zip(stored.summary.incoming, stored.contents) where channel.from.node == source.from {
                isTruncated = isTruncated || channel.isTruncated
                for frame in SnapshotPart.frames(of: content) {
                    found.append(frame.withView { $0.integer(at: 4, as: UInt32.self) })
                }
            }
            if isTruncated { continue }
            let wanted = channels.filter { $0.from == sender && $0.to == receiver }
                .flatMap { inFlight($0, manifest.id) }.map(\.checksum)
            framesInFlight += wanted.count
            if source.end.isExact ? found != wanted : found != Array(wanted.prefix(found.count)) {
                throw Violation(
                    .cut,
                    "snapshot \(manifest.id): \(found.count) frames are recorded from node \(ids[sender]) to node \(ids[receiver]), "
                        + "\(wanted.count) were in flight (\(source.end))")
            }
        }
    }

    /// The frames that were sent before the sender's record and received after the receiver's.
    private func inFlight(_ channel: Channel, _ id: SnapshotID) -> [Frame] {
        guard let sender = records[Place(id: id, machine: channel.from)],
            let receiver = records[Place(id: id, machine: channel.to)]
        else { return [] }
        return channel.frames.prefix(channel.received).filter { $0.sentAt <= sender.at && $0.receivedAt > receiver.at }
    }

    /// Checks the frame counts of one channel.
    private func verify(_ listed: SnapshotManifest.Channel, _ manifest: SnapshotManifest) throws(Violation) {
        let from = index(of: listed.from.node)
        let to = index(of: listed.to)
        guard let sender = records[Place(id: manifest.id, machine: from)],
            let receiver = records[Place(id: manifest.id, machine: to)],
            let channel = channels.first(where: {
                $0.from == from && $0.to == to && $0.incarnation == listed.from.incarnation.rawValue && $0.number == listed.number
            })
        else { throw Violation(.cut, "snapshot \(manifest.id) lists a channel that never existed: \(listed)") }
        let delivered = channel.frames.prefix(channel.received).count { $0.receivedAt <= receiver.at }
        let flying = inFlight(channel, manifest.id).count
        let lost = channel.frames.count { $0.sentAt <= sender.at && $0.receivedAt == 0 }
        let isTrue =
            delivered == Int(listed.delivered) && (!listed.isExact || flying == Int(listed.inFlight))
            && (!listed.isExact || listed.lost.map { Int($0) == lost } ?? true)
        if !isTrue {
            throw Violation(
                .cut,
                "snapshot \(manifest.id): \(delivered) delivered, \(flying) in flight and \(lost) lost are listed as \(listed)")
        }
    }

    private func checkRealTime(_ manifest: SnapshotManifest) throws(Violation) {
        let places = manifest.parts.compactMap { part -> (machine: Int, order: UInt64)? in
            let machine = index(of: part.nodeIncarnation.node)
            return records[Place(id: manifest.id, machine: machine)].map { (machine, $0.order) }
        }
        let last = places.map(\.order).max() ?? 0
        for (machine, recorded) in places {
            guard let early = departures[machine].last(where: { $0 < last }), early > recorded else { continue }
            throw Violation(
                .cut,
                "snapshot \(manifest.id) is strict, but a reply left node \(ids[machine]) between its record and the last one")
        }
    }

    private static func key(_ link: Int, _ side: Int) -> UInt64 { UInt64(link) << 1 | UInt64(side) }
}
