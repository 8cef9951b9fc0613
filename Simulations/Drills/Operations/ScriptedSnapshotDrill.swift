import Base
import Consensus
import DistributedSnapshot
import Node
import Storage

@testable import Simulator

/// A drill in which only node 1 runs. The drill plays nodes 2 and 3, and gives their snapshot messages as `ByteLayout`s.
class ScriptedSnapshotDrill: Drill {
    /// A snapshot of node 2.
    let first: UInt64 = 1_000 << 22 | 2 << 10
    /// By node id.
    var incarnations: [UInt64] = [0, 0, 20, 30, 40]
    private var peers: [Int: (link: Link, channel: Int, colour: UInt64)] = [:]
    var subject: Machine { machines[0] }

    /// `CutOracle` needs real senders.
    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.takesSnapshots = false }

    override func finish() throws(Violation) {}

    /// Restarts node 1 without snapshot files. It starts no election, so it sends no counted frames.
    func reset(linking nodes: [Int] = [2, 3], _ adjust: @escaping (inout SnapshotOptions) -> Void = { _ in }) throws(Violation) {
        for machine in running { try crash(machine) }
        subject.disk.files = subject.disk.files.filter { SnapshotFile($0.key) == nil }
        subject.harness.configure = {
            ($0.raft.electionTimeoutMin, $0.raft.electionTimeoutMax) = (.milliseconds(50_000), .milliseconds(60_000))
            adjust(&$0.snapshots)
        }
        try simulation.nodeDriver.start(subject)
        try wait(promptly)
        (incarnations[1], peers) = (subject.node?.incarnation.rawValue ?? 0, [:])
        for peer in nodes { try link(peer) }
        (wire.frames, subject.harness.log) = ([], [])
    }

    // MARK: sending

    func unlink(_ peer: Int) throws(Violation) {
        if let link = peers[peer]?.link { simulation.network.close(link, by: machines[peer - 1]) }
        try wait(.microseconds(200))
    }

    func greet(as peer: Int) throws(Violation) {
        try unlink(peer)
        let link: Link = simulation.network.open(
            [peer - 1, 0].map { .peer(machine: $0, generation: machines[$0].generation, id: PeerLinkID(0)) })
        peers[peer] = (link, (peers[peer]?.channel ?? 0) + 1, peers[peer]?.colour ?? 0)
        world.post(.peerAccepted(link), to: subject)
        let hello: PeerHello = PeerHello(
            clusterID: subject.identity.clusterID, sender: machines[peer - 1].id, receiver: subject.id,
            incarnation: Incarnation(incarnations[peer]), release: nodeOptions.release, lastIndex: subject.whiteBox.last.index)
        let earlier: Int = wire.frames.count
        try transmit(from: peer, hello.encodeFrame)
        try expect("an opening", within: promptly) {
            wire.frames[earlier...].contains { $0.type == .snapshot && $0.to == peer - 1 }
        }
    }

    func link(_ peer: Int, floor: UInt64 = 0, open: [String] = [], ended: [UInt64] = []) throws(Violation) {
        try greet(as: peer)
        try tell(peer, opening(peers[peer]?.channel ?? 0, peers[peer]?.colour ?? 0, floor, open, ended, [peer]))
    }

    @discardableResult
    private func transmit(from peer: Int, _ encode: (ByteBuffer) -> Void) throws(Violation) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        encode(buffer)
        if let link = peers[peer]?.link { simulation.network.transmit(buffer.view.array, on: link, from: 0) }
        try wait(.microseconds(200))
        return buffer.view.array
    }

    func tell(_ peer: Int, _ layout: String) throws(Violation) { try tell(peer, bytes: ByteLayout(layout).bytes) }

    func tell(_ peer: Int, bytes: [UInt8]) throws(Violation) {
        try transmit(from: peer) { buffer in bytes.withView { PeerFrame.encode(.snapshot, payload: $0, into: buffer) } }
    }

    func mark(_ peer: Int, _ marker: String) throws(Violation) {
        let bytes: [UInt8] = ByteLayout("1:1 1:2 \(marker) 8:\(peers[peer]?.colour ?? 0)").bytes
        peers[peer]?.colour = bytes.withView { $0.integer(at: 2, as: UInt64.self) }
        try tell(peer, bytes: bytes)
    }

    /// Sends a counted frame that Raft ignores. Returns it as a part stores it, after its length.
    @discardableResult
    func frame(from peer: Int, colour: UInt64? = nil) throws(Violation) -> [UInt8] {
        let payload: ByteBuffer = ByteBuffer()
        MessageCodec.encode(
            Message(from: machines[peer - 1].id, to: subject.id, term: Term(1), body: .preVoteResponse(granted: false)),
            into: payload)
        let colour: SnapshotID = SnapshotID(colour ?? peers[peer]?.colour ?? 0)
        let bytes: [UInt8] = try transmit(from: peer) { PeerFrame.encode(.raft, colour: colour, payload: payload.view, into: $0) }
        return [UInt8(bytes.count), 0, 0, 0] + bytes
    }

    // MARK: layouts

    func node(_ id: Int) -> String { "4:\(id)!0 8:\(incarnations[id])" }

    func marker(
        _ id: UInt64, strict: Int = 1, milliseconds: Int = 900, bytes: UInt64 = .max, members: [Int] = [1, 2, 3], except: Int = 0
    ) -> String {
        let list: String = ByteLayout.list(members.map { "\(node($0)) 1:\($0 == except ? 0 : 1)!2" })
        return "8:\(id)!0 1:0!2 4:\(id >> 10 & 4095)!0!9 1:\(strict)!2 8:\(milliseconds * 1_000_000)!0 8:\(bytes) \(list)"
    }

    func opening(_ channel: Int, _ colour: UInt64, _ floor: UInt64, _ open: [String], _ ended: [UInt64], _ nodes: [Int]) -> String
    {
        let lists: [String] = [open, ended.map { "8:\($0)!0" }, nodes.map(node)].map { ByteLayout.list($0) }
        return "1:1 1:1 8:\(channel)!0 8:\(colour) 8:\(floor) " + lists.joined(separator: " ")
    }

    func incoming(_ peer: Int, number: Int = 1, delivered: Int = 0, _ frames: [[UInt8]] = [], marked: Int = 1, dropped: Int = 0)
        -> String
    {
        let content: [UInt8] = frames.flatMap { $0 }
        let checksum: UInt32 = dropped == 1 ? 0 : content.withView { CRC32C.checksum($0) }
        return "\(node(peer)) 8:\(number) 8:\(delivered) 8:\(frames.count) 8:\(content.count - 4 * frames.count) 4:\(checksum) "
            + "1:\(marked)!2 1:\(dropped)!2"
    }

    /// The summary of node 1's part, given its channels from node 3 and how they ended.
    func summary(strict: Int = 1, end: Int = 1, _ channels: [String], numbers: ClosedRange<Int> = 1...1) -> String {
        "8:? 8:? 1:\(strict)!2 2:2 4:2!0 1:1!0!6 4:3 1:\(end) \(ByteLayout.list([incoming(2)] + channels)) "
            + ByteLayout.list(["4:2!0 8:1 8:0"] + numbers.map { "4:3 8:\($0) 8:0" })
    }

    func report(_ id: UInt64, of sender: Int = 1, _ body: String) -> String { "1:1 1:4 8:\(id)!0 \(node(sender)) \(body)" }

    // MARK: checking

    /// Compares the snapshot messages that node 1 has sent since the last call, or those of one kind.
    func expectSent(kind: UInt8? = nil, _ second: [String], _ third: [String] = [], after span: Nanoseconds? = nil)
        throws(Violation)
    {
        try wait(span ?? promptly)
        for (peer, layouts) in [(2, second), (3, third)] {
            let found: [[UInt8]] = wire.frames.filter {
                $0.to == peer - 1 && $0.type == .snapshot && $0.payload[1] == kind ?? $0.payload[1]
            }
            .map(\.payload)
            try require(
                found.count == layouts.count && zip(layouts, found).allSatisfy { ByteLayout($0).matches($1) },
                "node \(peer) gets the snapshot messages \(found), not \(layouts)")
        }
        wire.frames = []
    }

    /// Compares the log lines on snapshots since the last call.
    func expectLines(_ patterns: [String]) throws(Violation) {
        let lines: [String] = exchange(&subject.harness.log, with: []).map(\.message).filter { $0.hasPrefix("snapshot") }
        try require(
            lines.count == patterns.count && zip(lines, patterns).allSatisfy { $0.matches($1) }, "\(lines), not \(patterns)")
    }

    func expectReset(_ peer: Int, _ reason: String) throws(Violation) {
        try expectLog(subject, .warning, "the link with node \(peer) is reset: \(reason)")
        try require(peers[peer]?.link.ends[1].isGone == true, "a link stays open although \(reason)")
    }

    func status(_ id: UInt64) throws(Violation) -> Fields { Fields(try ask(subject, "KV.SNAPSHOT STATUS \(id)")) }
}

/// The sections of a snapshot file, which a drill can change and write again.
struct SnapshotSections {
    var header: StateFileHeader?
    var contents: [StateFileSection: [UInt8]] = [:]

    init(_ file: SnapshotFile, of machine: Machine) {
        var reader: StateFileReader = StateFileReader(
            file: file.name.text, kind: .snapshotPart, clusterID: machine.identity.clusterID, nodeID: machine.id)
        machine.disk.files[file.name]?.bytes.withView { reader.append($0) }
        while let item = try? reader.next() {
            if case .chunk(let section, let chunk) = item { contents[section, default: []] += chunk.array }
        }
        header = reader.header
    }

    subscript(section: StateFileSection) -> [UInt8] { contents[section] ?? [] }

    var bytes: [UInt8] {
        guard let header else { return [] }
        var writer: StateFileWriter = StateFileWriter(name: FileName("copy"), header: header)
        for section: StateFileSection in [.group, .database, .channels, .manifest] {
            contents[section]?.withView { writer.append($0, to: section) }
        }
        writer.finish()
        return writer.takeOperations().flatMap {
            if case .extend(_, _, let block) = $0 { block.buffer.view.array } else { [UInt8]() }
        }
    }
}
