import Base
import Database
import RESP

/// LATENCY. It covers only this node's clients.
struct DiagnosisCommands: LocalCommandFamily {
    let call: LocalCall
    let recorder: CommandRecorder

    func run(_ local: LocalCommand) {
        switch local {
        case .latencyDoctor: latencyDoctor()
        case .latencyGraph: latencyGraph()
        case .latencyHistogram: latencyHistogram()
        case .latencyHistory: latencyHistory()
        case .latencyLatest: latencyLatest()
        case .latencyReset: latencyReset()
        case .latencyHelp: CommandHelp.reply("LATENCY", Self.latencyHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    private func latencyLatest() {
        let writer = connection.writer
        writer.array(recorder.latencies.events.count)
        for event in recorder.latencies.events {
            writer.array(4)
            writer.bulk(text: event.name)
            writer.integer(event.samples.last?.seconds ?? 0)
            writer.integer(event.samples.last?.milliseconds ?? 0)
            writer.integer(event.longest)
        }
    }

    private func latencyHistory() {
        let samples = recorder.latencies.event(arguments[2])?.samples ?? []
        connection.writer.array(samples.count)
        for sample in samples {
            connection.writer.array(2)
            connection.writer.integer(sample.seconds)
            connection.writer.integer(sample.milliseconds)
        }
    }

    private func latencyReset() {
        connection.writer.integer(recorder.resetLatencies((2..<arguments.count).map { arguments[$0] }))
    }

    /// LATENCY GRAPH: draws the samples as columns, newest on the right, with their ages below.
    private func latencyGraph() {
        guard let event = recorder.latencies.event(arguments[2]) else {
            return replyError("ERR No samples available for event '\(arguments[2].text)'")
        }
        let present = context.now.wall.milliseconds / 1000
        let highest = event.samples.map(\.milliseconds).max() ?? 0
        let lowest = event.samples.map(\.milliseconds).min() ?? 0
        let marks = ["_", "o", "#"]
        var text = "\(event.name) - high \(highest) ms, low \(lowest) ms (all time high \(event.longest) ms)\n"
        text += String(repeating: "-", count: 80) + "\n"
        for row in stride(from: 3, through: 0, by: -1) {
            for sample in event.samples {
                // Twelve steps: four rows of three marks.
                let step = highest == lowest ? 11 : Int((sample.milliseconds - lowest) * 11 / (highest - lowest))
                text += step / 3 == row ? marks[step % 3] : step / 3 > row ? "|" : " "
            }
            text += "\n"
        }
        let ages = event.samples.map { LatencyMonitor.age(present - $0.seconds) }
        for line in 0..<(ages.map(\.count).max() ?? 0) {
            text += "\n" + ages.map { $0.count > line ? String(Array($0)[line]) : " " }.joined()
        }
        reply(text + "\n")
    }

    private func latencyDoctor() {
        if context.configuration.latencyThreshold == nil {
            return reply(
                "The latency monitor is off on this node. CONFIG SET latency-monitor-threshold <milliseconds> turns it on.\n")
        }
        if recorder.latencies.events.isEmpty {
            return reply("No delays were seen since the monitor was turned on or reset.\n")
        }
        var text = ""
        for event in recorder.latencies.events {
            let sum = event.samples.reduce(0) { $0 + $1.milliseconds }
            let mean = sum / Int64(max(event.samples.count, 1))
            text += "\(event.name): \(event.samples.count) delays (mean \(mean) ms, longest \(event.longest) ms). "
            text +=
                event.name == "log-write"
                ? "Log fsync was slow: the disk is slow or busy with other work.\n"
                : "A command was slow, or waited for the log or for other commands: see SLOWLOG GET, and KV.STATUS for the log.\n"
        }
        reply(text)
    }

    /// LATENCY HISTOGRAM: cumulative call counts per latency bucket. The bucket bounds are powers of two, in microseconds.
    private func latencyHistogram() {
        recorder.flush()
        var wanted: [NodeStatistics.CommandCount] = []
        if arguments.count == 2 {
            wanted = context.statistics.commandCounts
        } else {
            for index in 2..<arguments.count {
                guard let command = CommandIntrospection.find(arguments[index], node.replica.table) else { continue }
                for one in [command] + command.subcommands { wanted.append(context.statistics.commandCounts[one.index]) }
            }
        }
        let shown = wanted.filter { $0.times != nil }
        let writer = connection.writer
        writer.map(shown.count)
        for command in shown {
            guard let times = command.times else { continue }
            writer.bulk(text: command.name)
            writer.map(2)
            writer.bulk("calls")
            writer.integer(Int64(times.count))
            writer.bulk("histogram_usec")
            let steps = LatencyMonitor.cumulative(times)
            writer.map(steps.count)
            for (microseconds, count) in steps {
                writer.integer(microseconds)
                writer.integer(count)
            }
        }
    }

    static let latencyHelp = [
        "DOCTOR", "    Explain the recorded latency spikes.",
        "GRAPH <event>", "    Draw an ASCII graph of an event's latency spikes.",
        "HISTORY <event>", "    Return the time and duration of an event's latency spikes.",
        "LATEST", "    Return the latest latency spike of each event.",
        "RESET [<event> ...]", "    Clear the recorded spikes of the given events",
        "    (default: all events).",
        "HISTOGRAM [COMMAND ...]", "    Return a cumulative latency histogram for each command.",
    ]
}

extension LatencyMonitor {
    /// Formats an age in its largest unit: "5s", "12m", "3h", "2d".
    static func age(_ seconds: Int64) -> String {
        switch max(seconds, 0) {
        case ..<60: "\(max(seconds, 0))s"
        case ..<3600: "\(seconds / 60)m"
        case ..<86_400: "\(seconds / 3600)h"
        default: "\(seconds / 86_400)d"
        }
    }

    /// The upper bound of each bucket in microseconds (powers of two, from 1) with its cumulative count. Empty buckets are
    /// omitted.
    static func cumulative(_ times: DurationHistogram) -> [(microseconds: Int64, count: Int64)] {
        var result: [(microseconds: Int64, count: Int64)] = []
        var before: UInt64 = 0
        for exponent in 0..<43 {
            let end = UInt64(1) << UInt64(exponent)
            let count = times.count(upTo: Nanoseconds(end * 1024 - 1))
            if count > before { result.append((Int64(end * 1024 / 1000), Int64(count))) }
            before = count
            if count == times.count { break }
        }
        return result
    }
}
