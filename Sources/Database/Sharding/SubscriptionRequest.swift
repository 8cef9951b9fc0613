import Base
import RESP

/// Changes a client's subscriptions to some shard channels: `InternalCommand.subscriptionRequest`. The shard answers with a `SubscriptionEvent`.
///
/// The first argument has the kind (UInt8), the connection, the user and the epoch (UInt64 each). The channels follow.
package struct SubscriptionRequest {
    /// Raw values are part of the log format.
    package enum Kind: UInt8 {
        case subscribe = 1
        case unsubscribe = 2
        /// Subscribes, and replays what this shard has published since the move with `epoch`.
        case resume = 3
    }

    package let kind: Kind
    package let channels: [[UInt8]]
    let connection: UInt64
    let user: UInt64
    let epoch: UInt64

    package init(_ kind: Kind, _ channels: [[UInt8]], connection: UInt64, user: UInt64, epoch: UInt64) {
        (self.kind, self.channels, self.connection, self.user, self.epoch) = (kind, channels, connection, user, epoch)
    }

    init?(_ arguments: Arguments) {
        guard arguments.count > 2, case let head = arguments[1], head.count == 25, let kind = Kind(rawValue: head[0]) else {
            return nil
        }
        self.init(
            kind, (2..<arguments.count).map { arguments[$0].array }, connection: head.integer(at: 1, as: UInt64.self),
            user: head.integer(at: 9, as: UInt64.self), epoch: head.integer(at: 17, as: UInt64.self))
    }

    package var words: [[UInt8]] {
        let head: [UInt8] = ByteBuffer.bytes { head in
            head.append(byte: kind.rawValue)
            for number in [connection, user, epoch] { head.append(integer: number) }
        }
        return [[InternalCommand.subscriptionRequest.rawValue], head] + channels
    }
}

/// What a shard tells the node of a subscriber or publisher, in order with the messages. A node ignores a kind that it doesn't know.
///
///     UInt8 kind | UInt64 number | UInt32 count | bytes
package struct SubscriptionEvent {
    /// Raw values are on the wire.
    package enum Kind: UInt8 {
        /// The request with the command number `number` was executed.
        case done = 1
        /// It was not, because the shard doesn't own all of its channels.
        case notOwner = 2
        /// It was not, and `bytes` is the error.
        case refused = 3
        /// The move with the epoch `number` has ended the subscription to the channel `bytes`. The client has `count` left here.
        case moved = 4

        // Since cluster version 7.

        /// The client has changed its subscriptions in shard 0. `bytes` is its node's new `SubscriberCount`, and `number` is 1
        /// if the client is subscribed now.
        case counted = 5
        /// The client has published a message, which has this `number` in the outbox for shard 0.
        case relayed = 6
        /// Shard 0 has applied the messages of the shard `count` up to `number`.
        case relaysApplied = 7
        /// The feed has had all messages up to the sequence number `number`.
        case position = 8

        // The order of a named subscriber's messages. A node that ignores these delivers a late replay after newer messages.

        /// A late replay may come, and would precede the messages after the sequence number `number`.
        case replayExpected = 9
        /// No further late replay is expected.
        case replaySettled = 10
        /// The messages up to `replayEnds` include a replay for the subscription with the `key` `number`. `bytes` is the gap
        /// message that replaces it if the client has had a newer message.
        case replayBegins = 11
        case replayEnds = 12
    }

    package let kind: Kind
    package let number: UInt64
    package var count: Int = 0
    package var bytes: [UInt8] = []
}

extension SubscriptionEvent {
    /// Identifies a subscription among those of one client.
    package static func key(_ kind: TopicKind, _ topic: ByteView) -> UInt64 { hash(topic, seed: UInt64(kind.rawValue)) }

    package init?(_ encoded: ByteView) {
        var reader: ByteReader = ByteReader(encoded)
        guard let kind = reader.integer(UInt8.self).flatMap(Kind.init), let number = reader.integer(UInt64.self),
            let count = reader.integer(UInt32.self)
        else { return nil }
        self.init(kind: kind, number: number, count: Int(count), bytes: encoded.dropFirst(reader.offset).array)
    }

    func append(to buffer: ByteBuffer) {
        buffer.append(byte: kind.rawValue)
        buffer.append(integer: number)
        buffer.append(integer: UInt32(count))
        buffer.append(bytes)
    }
}
