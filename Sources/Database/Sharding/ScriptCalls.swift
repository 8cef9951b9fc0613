import Base
import RESP

/// The calls of scripts that this node executes for clients whose nodes can't see them: those of guests, and this node's own in a
/// transaction across shards. Tracking and MONITOR need them. None of this is replicated.
package final class ScriptCalls {
    package struct Wants: OptionSet, Sendable {
        package let rawValue: UInt8

        package init(rawValue: UInt8) { self.rawValue = rawValue }

        package static var reads: Wants { Wants(rawValue: 1) }
        package static var lines: Wants { Wants(rawValue: 2) }
    }

    package enum Call {
        case read(key: [UInt8])
        /// As MONITOR shows it.
        case line([UInt8], database: Int)
        /// Further calls of the node's clients were dropped.
        case overflow
    }

    /// A script can make any number of calls.
    private static let bytesMax: Int = 16 << 20

    private var wants: [NodeID: Wants] = [:]
    private var calls: [(client: ClientReference, call: Call)] = []
    /// How many calls at the end are those of gathered commands, which may still be undone.
    private var tentativeCount: Int = 0
    private var byteCount: Int = 0
    private var overflowed: Set<NodeID> = []

    @inline(__always) var isWanted: Bool { !wants.isEmpty }
    @inline(__always) package var hasCalls: Bool { calls.count > tentativeCount }

    package func set(_ wanted: Wants, for node: NodeID) { wants[node] = wanted.isEmpty ? nil : wanted }

    @inline(never)
    func note(_ command: Command, _ arguments: Arguments, _ execution: Execution) {
        let client: ClientReference = execution.item.client
        guard !execution.isRead, let wanted = wants[client.owner],
            execution.deliveries.isGuest(client.owner) || execution.shardState.isRunningShare
        else { return }
        let before: Int = calls.count
        defer { if execution.shardState.gathering != nil { tentativeCount += calls.count - before } }
        if byteCount > ScriptCalls.bytesMax {
            if overflowed.insert(client.owner).inserted { calls.append((client, .overflow)) }
            return
        }
        if wanted.contains(.reads) && command.flags.contains(.readonly) && !command.flags.contains(.pubsub) {
            for (index, flags) in command.keys(in: arguments) ?? [] where !flags.contains(.notKey) {
                add(.read(key: arguments[index].array), bytes: arguments[index].count, client)
            }
        }
        if wanted.contains(.lines) && command.flags.isDisjoint(with: [.admin, .skipMonitor]) {
            let line: [UInt8] = ByteBuffer.bytes { for index in 0..<arguments.count { $0.append(shown: arguments[index]) } }
            add(.line(line, database: execution.database), bytes: line.count, client)
        }
    }

    private func add(_ call: Call, bytes: Int, _ client: ClientReference) {
        calls.append((client, call))
        byteCount += bytes + 96
    }

    /// - Parameter runsAgain: the gathered commands were undone, and will repeat their calls.
    func endGathering(runsAgain: Bool) {
        let count: Int = exchange(&tentativeCount, with: 0)
        if !runsAgain { return }
        for (client, call) in calls.suffix(count) {
            if case .overflow = call { overflowed.remove(client.owner) }
        }
        calls.removeLast(count)
    }

    /// The calls since the last time. Tentative ones stay, but must not hold back those whose replies are about to be sent.
    package func take() -> [(client: ClientReference, call: Call)] {
        byteCount = 0
        overflowed = []
        defer { calls = Array(calls.suffix(tentativeCount)) }
        return Array(calls.dropLast(tentativeCount))
    }
}
