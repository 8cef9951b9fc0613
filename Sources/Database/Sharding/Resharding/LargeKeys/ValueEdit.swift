import Base
import Structures

/// One change to the target's copy of a large key. The first copy and the clients' later writes both travel as edits.
///
///     UInt8 `Kind` | a varint for each of the kind's numbers | varint lengths of `first` and `second` | their bytes
struct ValueEdit {
    /// Raw values are part of the log format. An id is two numbers.
    enum Kind: UInt8 {
        /// Ends the edits of a key.
        case end = 0
        /// Removes an earlier copy.
        case clear = 1
        /// A slice of an encoded edit that is too long for one step. Numbers: its offset, and the edit's length.
        case slice = 2
        /// Writes into a string. Numbers: the offset, and the string's length in the source.
        case bytes = 3

        /// Sets a member or field. The number is the score's bits, or the field's expiry time + 1. `second` is the field's value.
        /// For a JSON document: `first` is a `JSONSplice`.
        case put = 4
        case drop = 5

        /// Appends an element to a list.
        case push = 6
        /// The number is the index.
        case insert = 7
        case replace = 8
        /// Removes elements of a list, or the first entries of a stream. Numbers: the index and the count.
        case cut = 9

        /// Appends a node to a stream. Numbers: its base id, live entries, tombstones and shared fields.
        case node = 10
        /// Appends an entry (`StoredArguments`). Numbers: its id, and 1 if it begins a node.
        case entry = 11
        case dropEntry = 12
        /// Numbers: the last id, the greatest deleted id, and the entries added.
        case position = 13
        /// Sets a consumer group, and selects it for the following edits. Numbers: its last id, entries read and next consumer.
        case group = 14
        case dropGroup = 15
        /// Numbers: the fields of `StreamConsumer`.
        case consumer = 16
        case dropConsumer = 17
        /// Numbers: the id, and the fields of `StreamPending`.
        case pending = 18
        case dropPending = 19

        // These change nothing (`CopyCheck`). Since cluster version 7.

        /// `first` is a `ValueCursor`. Numbers: the digest of the part from there on, and the visits and bytes of its budget.
        case checkPart = 20
        /// Numbers: the first and last hash of some fields, a time, the digest of those without a TTL, and of those that outlive the time.
        case checkFields = 21
        /// The number is the value's size.
        case checkSize = 22

        // A stream's idempotent ids. Since cluster version 7.

        /// Numbers: those of `StreamProducers.Summary`, and 1 if all ids are forgotten.
        case producers = 23
        /// The numbers are the entry's id. `first` is the producer, and `second` the idempotent id.
        case idempotentID = 24
        case dropIdempotentID = 25

        // A Bloom filter. Since cluster version 8.

        /// `first` is a `FilterHeader`. New layers are empty.
        case filterHeader = 26
        /// The number is the offset.
        case filterBytes = 27
        /// The number is that of the items in the last layer.
        case filterItems = 28

        var isCheck: Bool { self == .checkPart || self == .checkFields || self == .checkSize }

        fileprivate var numberCount: Int {
            switch self {
            case .end, .clear, .drop, .push, .dropGroup, .dropConsumer, .dropIdempotentID, .filterHeader: 0
            case .put, .insert, .replace, .checkSize, .filterBytes, .filterItems: 1
            case .slice, .bytes, .cut, .dropEntry, .dropPending, .idempotentID: 2
            case .entry, .consumer, .checkPart: 3
            case .group: 4
            case .node, .position, .pending, .checkFields, .producers: 5
            }
        }
    }

    typealias Numbers = InlineArray<5, UInt64>

    let kind: Kind
    let numbers: Numbers
    let first: ByteView
    let second: ByteView

    init(_ kind: Kind, numbers: Numbers = Numbers(repeating: 0), _ first: ByteView = .empty, _ second: ByteView = .empty) {
        self.kind = kind
        self.numbers = numbers
        self.first = first
        self.second = second
    }

    init(_ kind: Kind, at offset: Int, count: Int = 0, _ bytes: ByteView = .empty) {
        self.init(kind, numbers: [UInt64(offset), UInt64(count), 0, 0, 0], bytes)
    }

    init(_ kind: Kind, id: StreamID, _ a: UInt64 = 0, _ b: UInt64 = 0, _ c: UInt64 = 0, bytes: ByteView = .empty) {
        self.init(kind, numbers: [id.milliseconds, id.sequence, a, b, c], bytes)
    }

    var id: StreamID { StreamID(milliseconds: numbers[0], sequence: numbers[1]) }
    var payloadBytes: Int { first.count + second.count }

    func appendHead(to output: ByteBuffer) {
        output.append(byte: kind.rawValue)
        for index in 0..<kind.numberCount { output.append(variable: numbers[index]) }
        output.append(variable: UInt64(first.count))
        output.append(variable: UInt64(second.count))
    }

    func append(to output: ByteBuffer) {
        appendHead(to: output)
        output.append(first)
        output.append(second)
    }

    /// The bytes point into the reader's view.
    init?(_ reader: inout ByteReader) {
        guard let kind = reader.integer(UInt8.self).flatMap(Kind.init) else { return nil }
        var numbers: Numbers = Numbers(repeating: 0)
        for index in 0..<kind.numberCount {
            guard let number = reader.variable() else { return nil }
            numbers[index] = number
        }
        guard let firstCount = reader.variable(), let secondCount = reader.variable(),
            max(firstCount, secondCount) <= reader.remaining, let first = reader.bytes(Int(firstCount)),
            let second = reader.bytes(Int(secondCount))
        else { return nil }
        self.init(kind, numbers: numbers, first, second)
    }
}

extension ValueEdit {
    init(_ node: StreamNode) {
        self.init(.node, id: node.base, UInt64(node.count), UInt64(node.deadCount), UInt64(node.fieldCount), bytes: node.elements)
    }

    init(_ position: StreamValue.Position) {
        let deleted: StreamID = position.maxDeletedID
        self.init(.position, id: position.lastID, deleted.milliseconds, deleted.sequence, position.entriesAdded)
    }

    init(_ summary: StreamProducers.Summary, forgetsIDs: Bool = false) {
        let numbers: [UInt64] = summary.numbers
        self.init(.producers, numbers: [numbers[0], numbers[1], numbers[2], numbers[3], forgetsIDs ? 1 : 0])
    }

    init(_ record: StreamProducers.Record) {
        self.init(.idempotentID, numbers: [record.id.milliseconds, record.id.sequence, 0, 0, 0], record.producer, record.name)
    }

    init(_ group: StreamGroup) {
        self.init(.group, id: group.lastID, StateFormat.zigzag(group.entriesRead), group.nextConsumer, bytes: group.name)
    }

    init(_ consumer: StreamConsumer, named name: ByteView) {
        let times: (UInt64, UInt64) = (StateFormat.zigzag(consumer.seenTime), StateFormat.zigzag(consumer.activeTime))
        self.init(.consumer, numbers: [consumer.number, times.0, times.1, 0, 0], name)
    }

    init(_ id: StreamID, _ pending: StreamPending) {
        self.init(
            .pending, id: id, pending.consumer, StateFormat.zigzag(pending.deliveryTime),
            StateFormat.zigzag(pending.deliveryCount))
    }
}

/// What precedes the edits of one key in a message. It lets the target create the value, which may be empty between two messages.
///
///     UInt8 database | varint length, key | UInt8 `ValueType` | UInt8 `StateForm` | varint expiry time + 1, or 0
struct EditedKey {
    let database: Int
    let key: ByteView
    let type: ValueType
    let form: UInt8
    let expiryTime: Int64?

    init(_ entry: StoredKey, in database: Int) {
        self.database = database
        key = entry.key
        type = entry.type
        form = !entry.isString ? entry.collection.coding.stateForm : entry.flags.contains(.raw) ? StateForm.raw : StateForm.plain
        expiryTime = entry.expiryTime
    }

    init?(_ reader: inout ByteReader) {
        guard let database = reader.integer(UInt8.self), database < Execution.databases, let key = reader.word(),
            let type = reader.integer(UInt8.self).flatMap(ValueType.init), let form = reader.integer(UInt8.self),
            let time = reader.variable(), time <= 1 << 63
        else { return nil }
        self.database = Int(database)
        self.key = key
        self.type = type
        self.form = form
        expiryTime = time == 0 ? nil : Int64(time - 1)
    }

    /// Appends this head, the edits that `body` appends, and their end.
    func append(to output: ByteBuffer, of entry: StoredKey, _ body: () -> Void) {
        output.append(byte: UInt8(database))
        output.append(word: key)
        output.append(byte: type.rawValue)
        output.append(byte: form)
        output.append(variable: expiryTime.map { UInt64(max($0, 0)) + 1 } ?? 0)
        body()
        if type == .stream {
            let stream: StreamValue = unsafeDowncast(entry.collection, to: StreamValue.self)
            ValueEdit(stream.position).append(to: output)
            if let producers = stream.producers { ValueEdit(producers.summary).append(to: output) }
        }
        ValueEdit(.end).append(to: output)
    }
}
