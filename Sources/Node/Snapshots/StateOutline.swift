import Base
import Database
import Structures

/// What `snapshot show` and `verify` need to know about a node's database.
///
///     UInt64 keys | UInt64 digest, high and low | in a shard: UInt8 1, ShardOutline; otherwise UInt8 0
package struct StateOutline {
    /// Includes the keys that a move has stored in two shards.
    package let keyCount: Int
    package let contentDigest: Digest
    /// Nil in an unsharded cluster.
    package let shard: ShardOutline?

    package init(_ survey: StateSurvey, _ shard: ShardOutline?) {
        keyCount = survey.keyCount
        contentDigest = survey.contentDigest
        self.shard = shard
    }

    package func encode(into buffer: ByteBuffer) {
        for field in [UInt64(keyCount), contentDigest.high, contentDigest.low] { buffer.append(integer: field) }
        buffer.append(byte: shard == nil ? 0 : 1)
        shard?.encode(into: buffer)
    }

    package init?(_ reader: inout ByteReader) {
        guard let keys = reader.integer(UInt64.self).flatMap({ Int(exactly: $0) }), let high = reader.integer(UInt64.self),
            let low = reader.integer(UInt64.self), let isShard = reader.flag()
        else { return nil }
        keyCount = keys
        contentDigest = Digest(high: high, low: low)
        shard = isShard ? ShardOutline(&reader) : nil
        if isShard && shard == nil { return nil }
    }
}
