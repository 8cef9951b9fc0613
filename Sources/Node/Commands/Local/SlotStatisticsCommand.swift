import Base
import Database
import RESP

/// CLUSTER SLOT-STATS, with the arguments, replies and errors of Valkey.
struct SlotStatisticsCommand: LocalCommandFamily {
    private enum Statistic: CaseIterable {
        case keys, time, bytesIn, bytesOut

        var name: StaticString {
            switch self {
            case .keys: "key-count"
            case .time: "cpu-usec"
            case .bytesIn: "network-bytes-in"
            case .bytesOut: "network-bytes-out"
            }
        }
    }

    let call: LocalCall
    let profiler: Profiler

    private var statistics: [Statistic] { profiler.slotCosts.isEmpty ? [.keys] : Statistic.allCases }

    func run() {
        if connection.mode.fixed == .standalone || connection.database != 0 { return replyError(RedisClusterCommands.disabled) }
        if arguments.count == 5 && arguments[2].equalsIgnoringCase("slotsrange") { return listRange() }
        if arguments[2].equalsIgnoringCase("orderby") { return listInOrder() }
        replyError("ERR unknown subcommand or wrong number of arguments for '\(arguments[1].text)'. Try CLUSTER HELP.")
    }

    private func listRange() {
        guard let first = parseInteger(arguments[3]), let last = parseInteger(arguments[4]), min(first, last) >= 0,
            max(first, last) < KeySlot.count
        else { return replyError("ERR Invalid or out of range slot") }
        if first > last { return replyError("ERR Start slot number \(first) is greater than end slot number \(last)") }
        list(ownSlots.ranges.flatMap { $0.clamped(to: Int(first)..<Int(last) + 1) }, machine.sharding.keyCountsBySlot())
    }

    private func listInOrder() {
        guard let statistic = statistics.first(where: { arguments[3].equalsIgnoringCase($0.name) }) else {
            return replyError("ERR Unrecognized sort metric for ORDERBY.")
        }
        var (limit, isAscending, index): (Int?, Bool?, Int) = (nil, nil, 4)
        while index < arguments.count {
            let isRepeated: Bool
            if arguments[index].equalsIgnoringCase("limit") && index + 1 < arguments.count {
                index += 1
                guard let number = parseInteger(arguments[index]), number >= 1, number <= KeySlot.count else {
                    return replyError("ERR Limit has to lie in between 1 and 16384 (maximum number of slots).")
                }
                isRepeated = exchange(&limit, with: Int(number)) != nil
            } else if arguments[index].equalsIgnoringCase("asc") || arguments[index].equalsIgnoringCase("desc") {
                isRepeated = exchange(&isAscending, with: arguments[index].equalsIgnoringCase("asc")) != nil
            } else {
                return replyError("ERR syntax error")
            }
            if isRepeated { return replyError("ERR Multiple filters of the same type are disallowed.") }
            index += 1
        }
        let (keyCounts, sign): ([UInt32], Int) = (machine.sharding.keyCountsBySlot(), isAscending == true ? 1 : -1)
        let rows: [(rank: Int, slot: Int)] = ownSlots.ranges.joined().map { (sign * value(statistic, of: $0, keyCounts), $0) }
        list(rows.ordered { $0 < $1 }.prefix(limit ?? 16).map(\.slot), keyCounts)
    }

    private func value(_ statistic: Statistic, of slot: Int, _ keyCounts: [UInt32]) -> Int {
        switch statistic {
        case .keys: Int(keyCounts[slot])
        case .time: profiler.slotCosts[slot].nanoseconds / 1000
        case .bytesIn: profiler.slotCosts[slot].bytesIn
        case .bytesOut: profiler.slotCosts[slot].bytesOut
        }
    }

    private func list(_ slots: [Int], _ keyCounts: [UInt32]) {
        let (writer, shown): (ReplyWriter, [Statistic]) = (connection.writer, statistics)
        writer.array(slots.count)
        for slot in slots {
            writer.array(2)
            writer.integer(slot)
            writer.map(shown.count)
            for statistic in shown {
                writer.bulk(statistic.name)
                writer.integer(value(statistic, of: slot, keyCounts))
            }
        }
    }
}
