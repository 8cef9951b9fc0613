import Base
import Database
import RESP

// How many instructions a script is charged for a command, beyond the size of its arguments and reply.
extension CommandWork {
    /// The part of the charge that is computed from the state before the command runs.
    func before(_ command: Command, _ arguments: Arguments, _ execution: Execution) -> Int {
        func sources() -> [Int] {
            (command.keys(in: arguments) ?? []).filter { $0.flags.contains(.readOnly) }.map {
                size(arguments[$0.index], execution)
            }
        }
        switch self {
        case .argumentsAndReply, .result: return 0
        case .database: return execution.keyspace.count * 16
        case .subscriptions: return max(execution.subscriptions.count, execution.topics(.channel).count) * 16
        case .allKeys: return sources().reduce(0, +)
        case .smallestKey, .intersectionCount:
            let sizes: [Int] = sources()
            return (sizes.min() ?? 0) * sizes.count
        case .firstKey, .copy, .sort:
            let sizes: [Int] = sources()
            return (sizes.first ?? 0) * sizes.count
        case .scan:
            let all = command.definition.keys.isEmpty ? execution.keyspace.count * 16 : size(arguments[1], execution)
            let position = (1..<arguments.count - 1).last { arguments[$0].equalsIgnoringCase("count") }
            return min(all / 16, max(0, Int(position.flatMap { parseInteger(arguments[$0 + 1]) } ?? 10))) * 16
        case .pairsOfBytes:
            return min(size(arguments[1], execution) + 1, 1 << 24) * min(size(arguments[2], execution) + 1, 1 << 24) * 16
        // PFSELFTEST has no key.
        case .registers: return arguments.count == 1 ? 10_000_000 : (arguments.count - 1) * 4_000
        case .growth: return -size(arguments[1], execution)
        }
    }

    /// The part of the charge that is computed from the state after the command has run.
    func after(_ arguments: Arguments, _ execution: Execution) -> Int {
        self == .growth || self == .result ? size(arguments[1], execution) : 0
    }

    /// The charge that replaces the result of `before` if the arguments and the reply show that the command stopped early;
    /// otherwise nil.
    func endedEarly(_ arguments: Arguments, reply: ByteView) -> Int? {
        guard self == .copy || self == .intersectionCount || self == .sort else { return nil }
        let answer = reply[0] == UInt8(ascii: ":") ? parseInteger(reply.slice(1, reply.count - 3)).map { Int($0) } : nil
        func option(_ name: StaticString) -> ByteView? {
            (1..<arguments.count - 1).last { arguments[$0].equalsIgnoringCase(name) }.map { arguments[$0 + 1] }
        }
        switch self {
        case .copy: return answer == 0 ? 0 : nil
        case .intersectionCount:
            guard let answer, answer > 0, option("limit").flatMap({ parseInteger($0) }) == Int64(answer) else { return nil }
            return answer * arguments.count * 16
        case .sort:
            guard let pattern = option("by"), pattern.firstIndex(of: UInt8(ascii: "*")) == nil, option("limit") != nil else {
                return nil
            }
            return (answer ?? 0) * 16
        default: return nil
        }
    }

    /// The size of a key's value, in instructions; 0 if the key doesn't exist.
    private func size(_ key: ByteView, _ execution: Execution) -> Int {
        guard let entry = execution.keyspace.find(key) else { return 0 }
        return entry.isString ? entry.stringCount / 32 : execution.storedElementCount(of: entry) * 16
    }
}
