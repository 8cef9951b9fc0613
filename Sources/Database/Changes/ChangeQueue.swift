import Base
import RESP

/// The entries that a shard has committed for one stream, and could not append yet. They are stored in numbered *batches*.
///
/// A system key's name is a number (big-endian UInt64) and `ChangeStream.name`. The number 0 has the queue's state:
///
///     `ChangeStream` | varint `first`, `sentEnd`, `end`, `retryTime` | UInt8 `receiver` | UInt8 `endsWithLoss` |
///     for each marker: varint number | UInt8 shard | UInt8 1 for a hold
///
/// The others have a batch: Int64 log time in ms | `ChangeEntry`s.
final class ChangeQueue {
    /// Orders the entries of keys that have moved. It stands before the batch with its number.
    struct Marker {
        let number: UInt64
        let shard: ShardID
        /// A *hold* stops the queue until that shard has delivered its earlier entries. A *release* tells that shard so.
        let isHold: Bool
    }

    /// A batch ends with the first transaction beyond the former size, and in any case beyond the latter.
    static let batchBytes: Int = 256 << 10
    static let batchBytesMax: Int = 1 << 20
    private static let timeBytes: Int = 8

    var stream: ChangeStream
    /// The batches from `first` to before `end` are stored. Those before `sentEnd` await the answer of `receiver`.
    private(set) var first: UInt64 = 1
    var sentEnd: UInt64 = 1
    private(set) var end: UInt64 = 1
    var receiver: ShardID = .first
    /// When the queue needs a log entry to continue, in milliseconds since 1970; 0 if it needs none.
    var retryTime: Int64 = 0
    private var endsWithLoss: Bool = false
    var markers: [Marker] = []
    /// The next batch. Empty between log entries.
    private let tail: ByteBuffer = ByteBuffer()

    init(_ stream: ChangeStream) { self.stream = stream }

    var isEmpty: Bool { first == end && tail.isEmpty && markers.isEmpty }
    var awaitsAnswer: Bool { sentEnd > first }
    /// The batches before this one may leave.
    var openEnd: UInt64 { markers.first?.number ?? end }

    // MARK: batches

    func add(_ entry: ChangeEntry, _ execution: Execution) {
        // A consumer reads the earlier one only after this loss has happened.
        if entry.isLoss && entry.isLast && endsWithLoss && (end > sentEnd || !tail.isEmpty) { return }
        if tail.isEmpty { tail.append(integer: execution.nowMilliseconds) }
        entry.append(to: tail)
        endsWithLoss = entry.isLoss && entry.isLast
        if tail.count >= (entry.isLast ? ChangeQueue.batchBytes : ChangeQueue.batchBytesMax) { endBatch(execution) }
    }

    func endBatch(_ execution: Execution) {
        if tail.isEmpty { return }
        key(end).withView { execution.setSystemKey(.changeQueue, $0, tail.view) }
        execution.charge(bytes: tail.count + SystemMemory.overheadBytes)
        end += 1
        tail.removeAll()
    }

    func addMarker(for shard: ShardID, isHold: Bool, _ execution: Execution) {
        endBatch(execution)
        markers.append(Marker(number: end, shard: shard, isHold: isHold))
    }

    /// Valid until the next change.
    func batch(_ number: UInt64, _ execution: Execution) -> (time: Int64, entries: ByteView) {
        guard let value = key(number).withView({ execution.systemValue(.changeQueue, $0) }) else {
            unreachable("a batch is stored until it is appended")
        }
        return (value.integer(at: 0, as: Int64.self), value.dropFirst(ChangeQueue.timeBytes))
    }

    func removeBatches(before number: UInt64, _ execution: Execution) {
        check(number <= end, "only stored batches are removed")
        while first < number {
            execution.credit(batch(first, execution).entries.count + ChangeQueue.timeBytes + SystemMemory.overheadBytes)
            key(first).withView { _ = execution.removeSystemKey(.changeQueue, $0) }
            first += 1
        }
        sentEnd = first
    }

    // MARK: storage

    private func key(_ number: UInt64) -> [UInt8] { withUnsafeBytes(of: number.bigEndian) { [UInt8]($0) } + stream.name }

    private var encoded: [UInt8] {
        ByteBuffer.bytes { buffer in
            stream.append(to: buffer)
            for number in [first, sentEnd, end, UInt64(retryTime)] { buffer.append(variable: number) }
            buffer.append([UInt8(receiver.rawValue), endsWithLoss ? 1 : 0])
            for marker in markers {
                buffer.append(variable: marker.number)
                buffer.append([UInt8(marker.shard.rawValue), marker.isHold ? 1 : 0])
            }
        }
    }

    init?(_ value: ByteView) {
        var reader: ByteReader = ByteReader(value)
        guard let stream = ChangeStream(&reader), let first = reader.variable(), let sentEnd = reader.variable(),
            let end = reader.variable(), let time = reader.variable(), let flags = reader.bytes(2),
            first > 0 && first <= sentEnd && sentEnd <= end, max(end, time) < StateLoader.counterLimit
        else { return nil }
        self.stream = stream
        self.first = first
        self.sentEnd = sentEnd
        self.end = end
        retryTime = Int64(time)
        receiver = ShardID(Int(flags[0]))
        endsWithLoss = flags[1] == 1
        while reader.remaining > 0 {
            guard let number = reader.variable(), let rest = reader.bytes(2), number >= markers.last?.number ?? sentEnd,
                number <= end
            else { return nil }
            markers.append(Marker(number: number, shard: ShardID(Int(rest[0])), isHold: rest[1] == 1))
        }
    }

    func isSaved(_ execution: Execution) -> Bool {
        tail.isEmpty && key(0).withView { execution.systemValue(.changeQueue, $0)?.array } == encoded
    }

    /// An empty queue has no system key.
    func save(_ execution: Execution) {
        endBatch(execution)
        if isEmpty { return key(0).withView { _ = execution.removeSystemKey(.changeQueue, $0) } }
        if isSaved(execution) { return }
        key(0).withView { name in encoded.withView { execution.setSystemKey(.changeQueue, name, $0) } }
    }
}

struct ChangeQueueSystemTable: SystemTable {
    static let kind: SystemKeyKind = .changeQueue
    /// By stream: the numbers that its state names, and those of its batches.
    private var expected: [[UInt8]: Range<UInt64>] = [:]
    private var found: [[UInt8]: (first: UInt64, last: UInt64, count: UInt64)] = [:]

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard key.count > 8 else { return false }
        let (number, name): (UInt64, [UInt8]) = (key.integer(at: 0, as: UInt64.self).bigEndian, key.dropFirst(8).array)
        if number > 0 {
            let old: (first: UInt64, last: UInt64, count: UInt64) = found[name] ?? (.max, 0, 0)
            found[name] = (min(old.first, number), max(old.last, number), old.count + 1)
            return value.count > 8 && state.isTime(value.integer(at: 0, as: Int64.self))
                && ChangeEntry.areWellFormed(value.dropFirst(8))
        }
        guard let queue = ChangeQueue(value), queue.stream.name == name, !queue.isEmpty else { return false }
        expected[name] = queue.first..<queue.end
        return queue.markers.allSatisfy { state.shard?.isOther($0.shard) == true }
    }

    var fits: Bool {
        found.count == expected.values.count { !$0.isEmpty }
            && found.allSatisfy { name, batches in
                guard let range = expected[name], !range.isEmpty else { return false }
                return range.lowerBound == batches.first && range.upperBound - 1 == batches.last
                    && range.upperBound - range.lowerBound == batches.count
            }
    }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, value, _ in
            if key.integer(at: 0, as: UInt64.self) == 0, let queue = ChangeQueue(value) { execution.changeQueues.index(queue) }
        }
    }
}
