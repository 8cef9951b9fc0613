import Base
import JSON

/// The keys of one shard.
package protocol DocumentSource {
    /// Nil unless the key is stored and has that type. It may be hidden.
    func record(at key: ByteView, isJSON: Bool) -> Record?
    /// Calls `body` with about `count` stored keys. Returns the next cursor, or 0 at the end.
    func scan(from cursor: UInt64, count: Int, _ body: (ByteView) -> Void) -> UInt64
    /// How far a scan has come at this cursor, from 0 to 1.
    func fraction(scannedBefore cursor: UInt64) -> Double
    /// Hashes lose their expired fields without a change.
    func forEachHashWithExpiredFields(_ body: (ByteView) -> Void)

    /// False if `isVisible` is true for all stored keys.
    var mayHideKeys: Bool { get }
    /// Whether the query may find a stored key: it has not expired, belongs to this shard, and the user may read it.
    func isVisible(_ key: ByteView) -> Bool
    /// Calls `body` with the keys that are not visible, while it returns true. Returns false at once if only a scan finds them.
    func listHiddenKeys(_ body: (ByteView) -> Bool) -> Bool
}

/// The value of a key. It is valid until the next change.
package struct Record {
    package enum Content {
        case hash(any HashFields)
        case json(JSONDocument)
    }

    /// Differs after each change of the key. Nil if the content also depends on the time.
    let version: UInt64?
    let content: Content

    package init(version: UInt64?, _ content: Content) {
        self.version = version
        self.content = content
    }
}

package protocol HashFields {
    /// Returns false if the field is missing.
    func append(valueOf field: [UInt8], to output: ByteBuffer) -> Bool
    func forEach(_ body: (_ field: [UInt8], _ value: [UInt8]) -> Void)
}

extension HashFields {
    func value(of field: [UInt8]) -> [UInt8]? {
        var exists: Bool = false
        let value: [UInt8] = ByteBuffer.bytes { exists = append(valueOf: field, to: $0) }
        return exists ? value : nil
    }
}

extension DocumentSource {
    /// Calls `body` with the next keys that the definition covers. Returns the next cursor, or 0 at the end.
    func scan(for definition: IndexDefinition, from cursor: UInt64, _ meter: WorkMeter, _ body: (ByteView) -> Void) -> UInt64 {
        scan(from: cursor, count: 16) { key in
            meter.add(8 + definition.prefixes.count)
            if definition.covers(key) { body(key) }
        }
    }
}
