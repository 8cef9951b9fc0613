import Base
import RESP

/// Where a command is executed.
@frozen @usableFromInline
package enum CommandScope: UInt8, Sendable {
    /// Through the log: the body runs on every node when its entry is applied.
    case write
    /// On the client's node, after a read index. The body only reads.
    case read
    /// On the client's node, outside the state machine. The table has no body for it.
    case local

    // The synthesized operators would be generic calls from other modules, about 40 instructions each.
    @inlinable package static func == (a: Self, b: Self) -> Bool {
        unsafeBitCast(a, to: UInt8.self) == unsafeBitCast(b, to: UInt8.self)
    }
    @inlinable package static func != (a: Self, b: Self) -> Bool { !(a == b) }
}

/// The function that executes a command.
package typealias CommandFunction = @Sendable (Execution) -> Void

/// The implementation of a data command, with the properties that its flags don't imply. Each must be declared: none has a
/// default.
package struct CommandBody: Sendable {
    let function: CommandFunction
    let scope: CommandScope
    let replySize: ReplySize
    let replySource: ReplySource
    let work: CommandWork
    private(set) var poll: PollFunction?
    private(set) var pollArgumentsMin: Int = .max

    /// A command that goes through the log.
    @inline(never)
    package static func write(_ function: @escaping CommandFunction, reply: ReplySize, work: CommandWork) -> CommandBody {
        CommandBody(function: function, scope: .write, replySize: reply, replySource: .replicated, work: work)
    }

    /// A command that only reads. Flow control assumes that every read may reply with stored data.
    @inline(never)
    package static func read(_ function: @escaping CommandFunction, reply: ReplySource, work: CommandWork) -> CommandBody {
        CommandBody(function: function, scope: .read, replySize: .storedData, replySource: reply, work: work)
    }

    /// Lets a write bypass the log while it changes nothing.
    ///
    /// - Parameter argumentsMin: a call with fewer arguments always changes something, and is not examined.
    @inline(never)
    package func polled(by poll: @escaping PollFunction, argumentsMin: Int = 2) -> CommandBody {
        var body: CommandBody = self
        body.poll = poll
        body.pollArgumentsMin = argumentsMin
        return body
    }
}

/// How long a command's reply can be. A node holds back commands with unbounded replies while their client reads slowly.
package enum ReplySize: UInt8, Sendable {
    /// A status, a number, or otherwise bounded by the size of the arguments.
    case short
    /// Stored values of any length (LPOP). A write calls `Execution.admitsReply` first. Otherwise a node that is short of memory
    /// replaces its reply with an error.
    case storedData
    /// Stored values if GET is among the options after the key and the value (SET).
    case storedDataWithGet
}

/// What a read's reply depends on.
package enum ReplySource: UInt8, Sendable {
    /// Only the replicated state, the arguments, and the time and random numbers of `Execution`.
    case replicated
    /// Also on values that differ between nodes, such as access times or allocation sizes. Such a read is refused where its reply
    /// could become replicated state: in a script that goes through the log, and in KV.ONCE.
    case nodeSpecific
}

/// What a command's work grows with. A script that calls the command is charged instructions accordingly, so changing this for a
/// released command needs a new cluster version. `Scripting` computes the charge.
@frozen @usableFromInline
package enum CommandWork: UInt8, Sendable {
    /// Only the size of the arguments and the reply. This includes removals, which were paid for when the elements were added, and
    /// searches that count their own steps with `ScriptMeter` (LPOS, BITCOUNT).
    case argumentsAndReply
    /// The number of keys in the database.
    case database
    /// The number of subscriptions.
    case subscriptions
    /// The total size of the source keys.
    case allKeys
    /// The size of the smallest source key, times the number of source keys.
    case smallestKey
    /// As `smallestKey`, but less when the count reaches LIMIT.
    case intersectionCount
    /// The size of the first source key, times the number of source keys.
    case firstKey
    /// As `firstKey`, but zero if the reply shows that nothing was copied.
    case copy
    /// As `firstKey`, but less with LIMIT and a BY pattern that turns sorting off.
    case sort
    /// The COUNT option, up to the size of the scanned collection or database.
    case scan
    /// The product of the lengths of two strings.
    case pairsOfBytes
    /// The HyperLogLog registers of each key.
    case registers
    /// How much the first key grows.
    case growth
    /// The size of the first key afterwards.
    case result

    // The synthesized operators would be generic calls from other modules, about 40 instructions each.
    @inlinable package static func == (a: Self, b: Self) -> Bool {
        unsafeBitCast(a, to: UInt8.self) == unsafeBitCast(b, to: UInt8.self)
    }
    @inlinable package static func != (a: Self, b: Self) -> Bool { !(a == b) }
}
