import Base
import Database

/// How often a node needs the status of another shard's node while that status doesn't change, in rounds of keepalives.
///
/// Each status wakes its receiver, which is most of the cost of an idle cluster with many shards. A node with long timeouts notices a
/// failure just as soon with fewer statuses, so it asks for fewer in its hello.
struct StatusPeriod: Equatable, Sendable {
    static let everyRound: StatusPeriod = StatusPeriod(exponent: 0)
    private static let exponentMax: UInt8 = 2

    /// Periods are powers of two, so that frames with different periods share packets.
    let exponent: UInt8

    init(exponent: UInt8) { self.exponent = min(exponent, StatusPeriod.exponentMax) }

    /// The longest period within `time`, or every round.
    init(atMost time: Nanoseconds) {
        let rounds: UInt64 = max(1, time.rawValue / ShardLinks.keepaliveInterval.rawValue)
        self.init(exponent: UInt8(UInt64.bitWidth - 1 - rounds.leadingZeroBitCount))
    }

    /// Whether so few entries were applied that the other shards can hear of them at the end of their period.
    static func mayWait(from known: LogIndex, to applied: LogIndex) -> Bool {
        applied <= known || applied.rawValue - known.rawValue <= 100
    }

    var time: Nanoseconds { Nanoseconds(ShardLinks.keepaliveInterval.rawValue << UInt64(exponent)) }

    /// The shards take turns, or nodes that have started together would all send at once.
    func includes(round: UInt64, of sender: NodeID) -> Bool {
        (round + UInt64(sender.shard.rawValue)).trailingZeroBitCount >= Int(exponent)
    }
}

extension NodeOptions {
    /// A link to another shard that is silent for this long is closed. Its keepalives are rarer than those within a shard.
    var shardLinkSilenceMax: Nanoseconds { Nanoseconds(linkSilenceMax.rawValue + Nanoseconds.milliseconds(2_000).rawValue) }

    /// The period that this node asks for, in a cluster of about that many nodes.
    func statusPeriod(nodes: Int) -> StatusPeriod {
        let time: Nanoseconds = Nanoseconds(shardLinkSilenceMax.rawValue / 2)
        return StatusPeriod(atMost: server.listeners.http == nil ? time : min(time, HealthExchange.reportGapMax(nodes: nodes)))
    }
}

extension ShardStatus {
    /// Whether the status differs only in ways that no receiver would act on.
    func repeats(_ earlier: ShardStatus) -> Bool {
        var same: ShardStatus = self
        same.resources.disk.free = earlier.resources.disk.free
        // The reserve follows every byte of the state.
        if resources.disk.needed >> 20 == earlier.resources.disk.needed >> 20 {
            same.resources.disk.needed = earlier.resources.disk.needed
        }
        if abs(resources.replyBytes - earlier.resources.replyBytes) <= earlier.resources.replyBytes / 16 {
            same.resources.replyBytes = earlier.resources.replyBytes
        }
        // A node that waits for the settings asks for them, and only a leader's state is of interest.
        same.role.settingsVersion = earlier.role.settingsVersion
        let isNear: Bool =
            StatusPeriod.mayWait(from: earlier.appliedIndex, to: appliedIndex) && abs(stateBytes - earlier.stateBytes) <= 1 << 16
        if !role.leads || isNear { (same.appliedIndex, same.stateBytes) = (earlier.appliedIndex, earlier.stateBytes) }
        // The index is only that at which the members were read.
        if members?.members == earlier.members?.members { same.members = earlier.members }
        return same == earlier
    }
}
