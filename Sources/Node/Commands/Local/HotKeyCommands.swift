import Base
import Database
import RESP

/// HOTKEYS, with the arguments, replies and errors of Redis 8.
struct HotKeyCommands: LocalCommandFamily {
    private struct Invalid: Error {
        let text: String
        init(_ text: String) { self.text = text }
    }

    let call: LocalCall
    let profiler: Profiler

    func run(_ local: LocalCommand) {
        let isTracking: Bool = profiler.hotKeys?.isTracking(context) == true
        switch local {
        case .hotKeysStart:
            if isTracking { return replyError("ERR hotkey tracking session already in progress") }
            do throws(Invalid) { profiler.hotKeys = HotKeySession(try options(), context) } catch {
                return replyError("ERR \(error.text)")
            }
            connection.writer.ok()
        case .hotKeysStop:
            profiler.hotKeys?.stop(context)
            if isTracking { connection.writer.ok() } else { connection.writer.null() }
        case .hotKeysReset:
            if isTracking { return replyError("ERR hotkey tracking session in progress, stop tracking first") }
            profiler.hotKeys = nil
            connection.writer.ok()
        case .hotKeysGet: if let session = profiler.hotKeys { describe(session) } else { connection.writer.null() }
        case .hotKeysHelp: CommandHelp.reply("HOTKEYS", Self.help, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    // MARK: START

    private func number(at index: Int, in range: ClosedRange<Int>, else error: String) throws(Invalid) -> Int {
        guard let number = parseInteger(arguments[index]).map({ Int($0) }), range.contains(number) else { throw Invalid(error) }
        return number
    }

    private func options() throws(Invalid) -> HotKeySession.Options {
        guard arguments.count > 3, arguments[2].equalsIgnoringCase("metrics") else {
            throw Invalid("METRICS parameter is required")
        }
        var options: HotKeySession.Options = HotKeySession.Options()
        var next: Int = try 4 + number(at: 3, in: 1...2, else: "METRICS count must be > 0 and <= 2")
        if next > arguments.count { throw Invalid("METRICS count does not match number of metric types provided") }
        for index in 4..<next {
            if arguments[index].equalsIgnoringCase("cpu") && exchange(&options.tracksTime, with: true) {
                throw Invalid("METRICS CPU defined more than once!")
            }
            if arguments[index].equalsIgnoringCase("net") && exchange(&options.tracksBytes, with: true) {
                throw Invalid("METRICS NET defined more than once!")
            }
        }
        if !options.tracksTime && !options.tracksBytes { throw Invalid("METRICS no valid metrics passed. Supported: CPU|NET") }
        if next == 6 && !(options.tracksTime && options.tracksBytes) {
            throw Invalid("METRICS has an unknown metric. Supported: CPU|NET")
        }
        while next < arguments.count {
            let (name, value): (ByteView, Int) = (arguments[next], next + 1)
            if value == arguments.count { throw Invalid("syntax error") }
            next += 2
            if name.equalsIgnoringCase("count") {
                options.count = try number(at: value, in: 1...64, else: "COUNT must be between 1 and 64")
            } else if name.equalsIgnoringCase("duration") {
                let seconds: Int = try number(at: value, in: 1...1_000_000, else: "DURATION must be between 1 and 1000000")
                options.duration = .milliseconds(UInt64(seconds) * 1000)
            } else if name.equalsIgnoringCase("sample") {
                options.sampleRatio = try number(at: value, in: 1...Int(Int32.max), else: "SAMPLE ratio must be positive")
            } else if name.equalsIgnoringCase("slots") {
                if options.slots != nil { throw Invalid("SLOTS parameter already specified") }
                next += try number(at: value, in: 1...KeySlot.count, else: "SLOTS count must be between 1 and 16384")
                options.slots = try slots(at: value + 1..<next)
            } else {
                throw Invalid("syntax error")
            }
        }
        return options
    }

    private func slots(at indexes: Range<Int>) throws(Invalid) -> SlotSet {
        if indexes.upperBound > arguments.count { throw Invalid("not enough slot numbers provided") }
        var ranges: [Range<Int>] = []
        for index in indexes {
            let slot: Int = try number(at: index, in: 0...KeySlot.count - 1, else: "Invalid or out of range slot")
            ranges.append(slot..<slot + 1)
        }
        let slots: SlotSet = SlotSet(ranges)
        if slots.count < indexes.count { throw Invalid("duplicate slot number") }
        return slots
    }

    // MARK: GET

    private func describe(_ session: HotKeySession) {
        let (options, writer): (HotKeySession.Options, ReplyWriter) = (session.options, connection.writer)
        let totals: [(String, Int)] = totals(of: session)
        writer.array(1)
        writer.map(3 + totals.count + (options.tracksTime ? 1 : 0) + (options.tracksBytes ? 1 : 0))
        writer.bulk("tracking-active")
        writer.integer(session.end == nil ? 1 : 0)
        writer.bulk("sample-ratio")
        writer.integer(options.sampleRatio)
        writer.bulk("selected-slots")
        let ranges: [Range<Int>] = (options.slots ?? ownSlots).ranges
        writer.array(ranges.count)
        for range in ranges {
            writer.array(min(2, range.count))
            writer.integer(range.lowerBound)
            if range.count > 1 { writer.integer(range.upperBound - 1) }
        }
        for (name, value) in totals {
            writer.bulk(text: name)
            writer.integer(value)
        }
        if options.tracksTime { list("by-cpu-time-us", session.byTime.heaviest(options.count), unit: 1000) }
        if options.tracksBytes { list("by-net-bytes", session.byBytes.heaviest(options.count), unit: 1) }
    }

    private func totals(of session: HotKeySession) -> [(String, Int)] {
        let (options, start): (HotKeySession.Options, HotKeySession.Mark) = (session.options, session.start)
        let end: HotKeySession.Mark = session.end ?? HotKeySession.Mark(context)
        var groups: [(name: String, cost: HotKeySession.Cost)] = []
        if options.slots != nil && options.sampleRatio > 1 { groups.append(("sampled-commands-selected-slots", session.sampled)) }
        if options.slots != nil { groups.append(("all-commands-selected-slots", session.selected)) }
        groups.append(("all-commands-all-slots", session.all))
        var totals: [(String, Int)] = groups.map { ("\($0.name)-us", $0.cost.nanoseconds / 1000) }
        totals += groups.map { ("net-bytes-\($0.name)", $0.cost.bytes) }
        // A session's end is noticed only with the next command.
        let duration: Nanoseconds = min(end.now.instant - start.now.instant, options.duration ?? Nanoseconds(.max))
        totals.append(("collection-start-time-unix-ms", Int(start.now.wall.milliseconds)))
        totals.append(("collection-duration-ms", Int(duration.rawValue / 1_000_000)))
        if options.tracksTime {
            totals.append(("total-cpu-time-user-ms", max(0, Int(end.userMicroseconds) - Int(start.userMicroseconds)) / 1000))
            totals.append(("total-cpu-time-sys-ms", max(0, Int(end.systemMicroseconds) - Int(start.systemMicroseconds)) / 1000))
        }
        if options.tracksBytes { totals.append(("total-net-bytes", session.sampled.bytes)) }
        return totals
    }

    private func list(_ name: StaticString, _ entries: [TopKeys.Entry], unit: Int) {
        let writer: ReplyWriter = connection.writer
        writer.bulk(name)
        writer.array(2 * entries.count)
        for entry in entries {
            entry.key.name.withView { writer.bulk($0) }
            writer.integer(entry.weight / unit)
        }
    }

    private static let help: [String] = [
        "START METRICS <count> [CPU] [NET] [COUNT <k>] [DURATION <seconds>] [SAMPLE <ratio>] [SLOTS <count> <slot> ...]",
        "    Find the <k> keys (default: 10) with the most execution time (CPU) or traffic (NET) on this node.",
        "    SAMPLE counts one command in <ratio>, and SLOTS only the commands of these slots.",
        "STOP", "    Stop tracking, and keep the results.",
        "GET", "    Return the results of the current or last session.",
        "RESET", "    Discard the results of a stopped session.",
    ]
}
