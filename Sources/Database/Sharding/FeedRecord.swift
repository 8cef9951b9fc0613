import Base

/// One record of a guest's feed (`GuestFeeds`).
///
///     UInt8 changed nothing << 7 | kind, UInt32 length of the bytes, UInt64 subject, UInt64 detail, bytes
package struct FeedRecord {
    /// Raw values are on the wire.
    package enum Kind: UInt8 {
        /// The reply to the command numbered `subject`. `detail` is its pending delivery, or 0.
        case reply = 1
        /// The command numbered `subject` has blocked.
        case blocked = 2
        /// The reply to the blocked command of the connection `subject`. `detail` is its pending delivery, or 0.
        case unblocked = 3
        /// The answer to `InternalCommand.claimDelivery` for the connection `subject`. `detail` is 1 if the claim is granted.
        case claimed = 4
        /// A pub/sub message in RESP2 form. The bytes begin with the ids of `subject` connections, a UInt64 each.
        case message = 5
        /// The connection `subject` now has the subscriptions in `detail` (`SubscriptionCounts.packed`).
        case subscriptions = 6
        /// A transaction of the connection `subject` has selected the database `detail`.
        case selected = 7
        /// The command numbered `subject` waits for locks or for other shards. Its `reply` or `blocked` follows out of order.
        case parked = 8
        /// The command numbered `subject`, of the connection `detail`, was not executed. The bytes are a `Bounce`.
        case bounced = 9
        /// The bytes are a `SubscriptionEvent` for the connection `subject`.
        case subscriptionEvent = 10
    }

    static let headerBytes: Int = 21
    private static let unchangedBit: UInt8 = 0x80

    package let kind: Kind
    /// A hint with a reply, from which the guest predicts polls.
    package let changedNothing: Bool
    package let subject: UInt64
    package let detail: UInt64
    /// Valid as long as the bytes that were read.
    package let bytes: ByteView

    /// Reads the next record; nil if it is malformed.
    package init?(_ reader: inout ByteReader) {
        guard let first = reader.integer(UInt8.self), let kind = Kind(rawValue: first & ~FeedRecord.unchangedBit),
            let length = reader.integer(UInt32.self), let subject = reader.integer(UInt64.self),
            let detail = reader.integer(UInt64.self), let bytes = reader.bytes(Int(length))
        else { return nil }
        if kind == .message && subject >= bytes.count / 8 || kind == .selected && detail >= Execution.databases { return nil }
        (self.kind, self.subject, self.detail, self.bytes) = (kind, subject, detail, bytes)
        changedNothing = first & FeedRecord.unchangedBit != 0
    }

    /// Appends a header, and returns the record's offset for `end`.
    @discardableResult
    package static func begin(_ kind: Kind, _ subject: UInt64, _ detail: UInt64 = 0, in buffer: ByteBuffer) -> Int {
        let start: Int = buffer.count
        buffer.append(byte: kind.rawValue)
        buffer.append(integer: UInt32(0))
        buffer.append(integer: subject)
        buffer.append(integer: detail)
        return start
    }

    /// Makes everything that was appended since `begin` the record's bytes.
    package static func end(_ start: Int, in buffer: ByteBuffer) {
        buffer.overwrite(at: start + 1, integer: UInt32(buffer.count - start - headerBytes))
    }

    static func markReplyUnchanged(_ start: Int, in buffer: ByteBuffer) {
        buffer.overwrite(at: start, integer: Kind.reply.rawValue | unchangedBit)
    }

    static func rewrite(_ start: Int, kind: Kind, detail: UInt64, in buffer: ByteBuffer) {
        buffer.overwrite(at: start, integer: kind.rawValue)
        buffer.overwrite(at: start + 13, integer: detail)
    }
}

extension SubscriptionCounts {
    /// Each count has 20 bits, which holds `Execution.subscriptionsOfClientMax`.
    var packed: UInt64 { UInt64(channels | patterns << 20 | shards << 40) }

    package init(packed: UInt64) {
        self.init()
        (channels, patterns, shards) = (Int(packed & 0xF_FFFF), Int(packed >> 20 & 0xF_FFFF), Int(packed >> 40 & 0xF_FFFF))
    }
}
