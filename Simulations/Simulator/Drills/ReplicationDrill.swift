import Base
import Consensus
import Node
import Storage

/// A drill on three or five nodes that have some data, drawn Raft options and small files.
class ReplicationDrill: Drill {
    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        options.nodeCount = random.choice(of: [3, 3, 5])
        options.raft.heartbeatInterval = .milliseconds(random.choice(of: [50, 100]))
        options.raft.thrifty = random.chance(2, in: 3)
        options.raft.inFlightMax = random.choice(of: [1, 3])
        options.raft.appendBytesMax = random.choice(of: [3_000, 1 << 20])
        options.raft.cacheBytesMax = random.choice(of: [1, 64 << 20])
        (options.stateFiles.logBytesMin, options.stateFiles.tailBytes) = (128 << 10, random.choice(of: [0, 128 << 10]))
        (options.stateFiles.chunkBytes, options.stateFiles.fetchChunkBytes) = (8192, 8192)
        options.stateFiles.retryDelay = .milliseconds(500)
    }

    override func begin() throws(Violation) {
        try super.begin()
        for machine in machines { try write(at: machine) }
        try settle()
    }

    /// Writes a disk block per entry.
    func fill(entries: Int) throws(Violation) {
        for _ in 0..<entries { try write(at: leader, bytes: 3_500, within: .milliseconds(20) + promptly) }
    }

    /// The inspector finds what a stopped or idle node has written, and finds a flipped bit.
    func inspectLog(of machine: Machine, framesAfterSeal: Int = 0) throws(Violation) {
        func inspect() -> (records: [InspectedRecord], isAccepted: Bool) {
            var records: [InspectedRecord] = []
            do throws(StorageError) {
                let refusal: StorageError? = try LogInspector.inspect(machine.disk, identity: machine.identity) {
                    records.append($0)
                }
                return (records, refusal == nil && !records.contains { if case .bad = $0.verdict { true } else { false } })
            } catch { return (records, false) }
        }
        let (records, isAccepted) = inspect()
        let isSealed: Bool = records.filter { $0.kind == .frame }.suffix(framesAfterSeal + 1).contains { $0.detail == "seal" }
        try require(isAccepted && isSealed, "the log of node \(machine.id) is not sealed")
        let entries: [InspectedRecord] = records.filter { $0.kind == .entry }
        try require(entries.last?.index == machine.whiteBox.last.index, "the inspector misses the last entry")
        try require(
            records.last { $0.kind == .hardState }?.term == machine.whiteBox.hardState.term, "the inspector misses a term")
        for record in entries {
            guard let sent = record.index.flatMap({ wire.entries[$0] }), sent.kind == .command else { continue }
            try require(
                record.term == sent.term && record.payload == sent.payload.array, "the inspector misreads entry \(sent.index)")
        }
        let victim: InspectedRecord = random.choice(of: entries)
        // Up to 7 bytes at the end are padding.
        let bit: Int = victim.offset * 8 + random.index(below: (victim.byteCount - 7) * 8)
        machine.disk.files[FileName(victim.file)]?.flip(bit: bit)
        defer { machine.disk.files[FileName(victim.file)]?.flip(bit: bit) }
        let damaged: [InspectedRecord] = inspect().records
        try require(
            damaged.filter { $0.kind == .frame && $0.verdict != .good }.map(\.sequence) == [victim.sequence]
                && damaged.count { $0.kind == .frame } == records.count { $0.kind == .frame },
            "the inspector does not locate a flipped bit in frame \(victim.sequence)")
    }
}
