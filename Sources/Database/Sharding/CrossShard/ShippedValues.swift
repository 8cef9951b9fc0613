import Base
import Structures

/// A copy of a key's value and expiry time, outside of any keyspace.
struct DetachedValue {
    enum Content {
        case integer(Int64)
        case string([UInt8], isRaw: Bool)
        /// A string that is still in the message that brought it.
        case borrowedString(ByteView, isRaw: Bool)
        case collection(CollectionValue)
    }

    let content: Content
    let expiryTime: Int64?
}

extension DetachedValue {
    /// A collection shares its pages with the original until one of them changes.
    init(_ entry: StoredKey) {
        expiryTime = entry.expiryTime
        content =
            !entry.isString
            ? .collection(entry.collection.copy())
            : entry.integer.map(Content.integer) ?? .string(entry.bytes.array, isRaw: entry.flags.contains(.raw))
    }

    /// The same value, independent of any message.
    var owned: DetachedValue {
        guard case .borrowedString(let bytes, let isRaw) = content else { return self }
        return DetachedValue(content: .string(bytes.array, isRaw: isRaw), expiryTime: expiryTime)
    }
}

extension Execution {
    /// Sets or removes a key without a keyspace event. A value can be stored only once.
    func replace(_ key: ByteView, in keyspace: Keyspace, with value: DetachedValue?) {
        let (stamp, expiry): (ChangeStamp, ExpiryChange) = (stamp(), value?.expiryTime.map { .at($0) } ?? .none)
        switch value?.content {
        case nil: keyspace.remove(key)
        case .integer(let integer): keyspace.setInteger(key, integer, expiryTime: expiry, stamp: stamp)
        case .string(let bytes, let isRaw):
            bytes.withView { _ = keyspace.setString(key, $0, form: isRaw ? .raw : .plain, expiryTime: expiry, stamp: stamp) }
        case .borrowedString(let bytes, let isRaw):
            _ = keyspace.setString(key, bytes, form: isRaw ? .raw : .plain, expiryTime: expiry, stamp: stamp)
        case .collection(let collection): keyspace.setCollection(key, collection, expiryTime: expiry, stamp: stamp)
        }
        services.endCommand()
    }
}

/// The encoding of keys that travel between shards. Values are encoded as in a state file, so they keep their encoding.
///
///     UInt8 database | varint length, key | UInt8 0 for a removed key, or `StateFormat.appendCode` | Int64 expiry time, if any | value
enum ShippedValues {
    typealias Record = Decoded<[UInt8]>

    struct Decoded<Key> {
        let database: Int
        let key: Key
        /// Nil for a removed key.
        let value: DetachedValue?
        let byteCount: Int
        /// The value is among the `StagedValues`, and `value` has only its expiry time.
        let isStaged: Bool
    }

    /// The form of a string that stands for a staged value. Since cluster version 7.
    private static let stagedForm: UInt8 = 7

    /// Appends a key, or its removal if `entry` is nil. Returns false if `buffer` would exceed `limit`; it is then unusable.
    static func append(_ key: ByteView, _ entry: StoredKey?, database: Int, to buffer: ByteBuffer, limit: Int, seed: UInt64)
        -> Bool
    {
        buffer.append(byte: UInt8(database))
        buffer.append(word: key)
        guard let entry else {
            buffer.append(byte: 0)
            return buffer.count <= limit
        }
        let collection: CollectionValue? = entry.isString ? nil : entry.collection
        let form: UInt8 =
            collection?.coding.stateForm
            ?? (entry.integer != nil ? StateForm.integer : entry.flags.contains(.raw) ? StateForm.raw : StateForm.plain)
        StateFormat.appendCode(entry.type, form: form, hasExpiry: entry.hasExpiry, to: buffer)
        if let expiryTime = entry.expiryTime { buffer.append(integer: expiryTime) }
        if let collection {
            var encoder: ValueEncoder = ValueEncoder(seed: seed, form: form)
            if !encoder.run(collection, into: buffer, limit: limit) { return false }
        } else if let integer = entry.integer {
            buffer.append(integer: integer)
        } else {
            if buffer.count + entry.bytes.count > limit { return false }
            buffer.append(word: entry.bytes)
        }
        return buffer.count <= limit
    }

    /// Appends an empty string with the expiry time of `entry`.
    static func appendStandIn(_ key: ByteView, for entry: StoredKey, database: Int, isStaged: Bool = false, to buffer: ByteBuffer)
    {
        buffer.append(byte: UInt8(database))
        buffer.append(word: key)
        let expiryBit: UInt8 = entry.hasExpiry ? StateFormat.expiryBit : 0
        let form: UInt8 = isStaged ? stagedForm : StateForm.plain
        buffer.append(byte: StateFormat.entryItem | form << 4 | expiryBit | ValueType.string.rawValue)
        if let expiryTime = entry.expiryTime { buffer.append(integer: expiryTime) }
        buffer.append(word: ByteView.empty)
    }

    /// Nil if the bytes are malformed, or have a value that a cluster of this version can't store.
    static func records(in bytes: ByteView, seed: UInt64, version: ClusterVersion) -> [Record]? {
        var records: [Record] = []
        let isValid: Bool = forEachRecord(in: bytes, seed: seed, version: version, databases: Execution.databases) {
            records.append(
                Record(
                    database: $0.database, key: $0.key.array, value: $0.value?.owned, byteCount: $0.byteCount,
                    isStaged: $0.isStaged))
        }
        return isValid ? records : nil
    }

    /// Returns false at the first malformed record. Keys and strings point into `bytes`.
    static func forEachRecord(
        in bytes: ByteView, seed: UInt64, version: ClusterVersion, databases: Int, _ body: (Decoded<ByteView>) -> Void
    ) -> Bool {
        var reader: StateReader = StateReader(bytes)
        while !reader.isAtEnd {
            guard let record = try? record(&reader, seed: seed, version), record.database < databases else { return false }
            body(record)
            reader.commit()
        }
        return true
    }

    private static func record(_ reader: inout StateReader, seed: UInt64, _ version: ClusterVersion) throws(StateReadError)
        -> Decoded<ByteView>
    {
        let (database, key, code): (Int, ByteView, UInt8) = (Int(try reader.byte()), try reader.bytes(), try reader.byte())
        let value: DetachedValue? = code == 0 ? nil : try value(code, &reader, seed: seed, version)
        return Decoded(
            database: database, key: key, value: value, byteCount: reader.reader.offset - reader.start,
            isStaged: code >> 4 & 7 == stagedForm)
    }

    private static func value(_ code: UInt8, _ reader: inout StateReader, seed: UInt64, _ version: ClusterVersion)
        throws(StateReadError) -> DetachedValue
    {
        let type: ValueType = try reader.type(ofEntry: code)
        let expiryTime: Int64? = code & StateFormat.expiryBit == 0 ? nil : try reader.integer(Int64.self)
        if expiryTime ?? 0 < 0 { throw .bad("a value's header is invalid") }
        let form: UInt8 = code >> 4 & 7
        if type == .string {
            let content: DetachedValue.Content =
                form == StateForm.integer
                ? .integer(try reader.integer(Int64.self)) : .borrowedString(try reader.bytes(), isRaw: form == StateForm.raw)
            return DetachedValue(content: content, expiryTime: expiryTime)
        }
        if type.clusterVersion(ofForm: form) > version { throw .bad("a value needs a later cluster version") }
        let builder: CollectionBuilder = try type.builder(form: form, seed: seed)
        while try !builder.step(&reader) {}
        return DetachedValue(content: .collection(builder.finish()), expiryTime: expiryTime)
    }
}
