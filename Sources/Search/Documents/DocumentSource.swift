import Base
import JSON

/// The keys of one shard.
package protocol DocumentSource {
    /// Nil unless the key is stored and has that type. It may be hidden.
    func record(at key: ByteView, isJSON: Bool) -> Record?
    /// Calls `body` with about `count` stored keys. Returns the next cursor, or 0 at the end.
    func scan(from cursor: UInt64, count: Int, _ body: (ByteView) -> Void) -> UInt64
    /// Hashes lose their expired fields without a change.
    func forEachHashWithExpiredFields(_ body: (ByteView) -> Void)

    /// False if `isVisible` is true for all stored keys.
    var mayHideKeys: Bool { get }
    /// Whether the query may find a stored key: it has not expired, belongs to this shard, and the user may read it.
    func isVisible(_ key: ByteView) -> Bool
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
    func value(of field: [UInt8]) -> [UInt8]?
    func forEach(_ body: (_ field: [UInt8], _ value: [UInt8]) -> Void)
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
