import Base
import Node

@testable import Simulator

/// SLOWLOG, LATENCY, MONITOR and the rates, on a node whose turns are timed exactly.
final class LatencyReportDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("slowLog", slowLog), exercise("spikes", spikes), exercise("histograms", histograms),
            exercise("rates", rates),
            exercise("monitor", monitor) { $0.node.limits.clientOutputBytesMax = 1_000 },
        ]
    }

    /// Runs a command that takes exactly that long. Both times are in microseconds.
    private func sleep(_ terminal: Terminal, at start: Int, for duration: Int) throws(Violation) {
        nextTurn(at: start)
        terminal.send("DEBUG SLEEP 0.001")
        try wait(.microseconds(250))
        nextTurn(at: start + duration)
        try terminal.expect("+OK")
    }

    /// The slow log keeps the last 128 commands of at least 10 ms, shortened and without passwords or blocked time.
    func slowLog() throws(Violation) {
        let user: Terminal = try open(leader)
        try user.check(["CLIENT SETNAME n": "+OK", "BLPOP none 0.02": "*nil"], within: keepaliveInterval)
        try startClock()
        try sleep(user, at: 0, for: 9_999)
        try sleep(user, at: 1_000_000, for: 10_000)
        let word: String = filler("x", count: 128)
        try user.check([
            "SLOWLOG GET": "[[:0 :\(firstSecond + 1) :10000 [DEBUG SLEEP 0.001] \(user.address) n]]", "SLOWLOG GET 1 1": "-ERR…",
            "SLOWLOG GET -2": "-ERR…", "CONFIG SET slowlog-log-slower-than 0": "+OK", "AUTH default x": "+OK",
            "SLOWLOG GET 1": "[[:2 …[AUTH (redacted) (redacted)]…", "EXISTS \(word) a\(word) \(numbered("", 29))": ":0",
            "SLOWLOG GET 1": "…[EXISTS \(word) a\(word.dropLast())... (1 more bytes) 0 … 28]…", "DEL \(numbered("", 32))": ":0",
            "SLOWLOG GET 1": "… 29 ... (2 more arguments)]…",
        ])
        for _ in 0..<125 { try user.check(["PING": "+PONG"]) }
        for (count, listed) in [("", 10), ("-1", 128)] {
            try require(try user.ask("SLOWLOG GET \(count)").items.count == listed, "SLOWLOG GET \(count) has the wrong length")
        }
        try user.check(["CONFIG SET slowlog-max-len 2": "+OK", "SLOWLOG LEN": ":2"])
        try user.check(["CONFIG SET slowlog-log-slower-than -1": "+OK", "SLOWLOG RESET": "+OK"])
        try sleep(user, at: 2_000_000, for: 50_000)
        try user.check(["SLOWLOG LEN": ":0"])
    }

    /// LATENCY keeps the longest spike of each second, 160 per event, and draws them with their ages.
    func spikes() throws(Violation) {
        let (user, end): (Terminal, Int) = (try open(leader), 172_800)
        try user.check(["LATENCY DOCTOR": "The latency monitor is off…", "CONFIG SET latency-monitor-threshold 10": "+OK"])
        try startClock()
        try sleep(user, at: -1_000_000, for: 9_999)
        try user.check(["LATENCY DOCTOR": "No delays…", "LATENCY LATEST": "[]"])
        for (step, age) in [end, 86_400, 86_399, 7_200, 3_600, 3_599, 120, 60, 59, 10, 1, 0].enumerated() {
            for part in 0..<3 {
                try sleep(user, at: (end - age) * 1_000_000 + part * 100_000, for: 10_000 + part % 2 * step * 1_000)
            }
            if step == 0 {
                try user.check([
                    "LATENCY GRAPH command": "…-\n#\n|\n|\n|\n\n0\ns\n", "LATENCY DOCTOR": "command: 1 delays (mean 10 ms…",
                ])
            }
        }
        let graph: [String] = [
            "command - high 21 ms, low 10 ms (all time high 21 ms)", filler("-", count: 80), "         _o#", "      _o#|||",
            "   _o#||||||",
            "_o#|||||||||", "", "212215215110", "dd3hh9mm90ss", "  h  m  ss  ", "",
        ]
        try user.check(["LATENCY GRAPH command": graph.joined(separator: "\n")])
        try user.check(["LATENCY DOCTOR": "command: 12 delays (mean 15 ms, longest 21 ms). A command…"])
        for second in 1...149 { try sleep(user, at: (end + second) * 1_000_000, for: 12_000) }
        try user.check(["LATENCY HISTORY command": "[[:\(firstSecond + 86_400) :11] …"])
        try user.check(["LATENCY LATEST": "[[command :\(firstSecond + end + 149) :12 :21]]"])
        try user.check(["INFO server": "…uptime_in_days:2\r…", "LATENCY RESET": ":1"])
        leader.disk.speed.write = .milliseconds(10)...Nanoseconds.milliseconds(10)
        try write(at: leader, within: keepaliveInterval)
        leader.disk.speed = world.options.disk
        try user.check(["LATENCY DOCTOR": "log-write: …Log fsync…\ncommand: …", "LATENCY RESET command x": ":1"])
        try user.check(["LATENCY LATEST": "[[log-write …]]"])
    }

    /// Histograms count every call while tracking is on, and the dashboard's percentiles cover the last two to four seconds.
    func histograms() throws(Violation) {
        let user: Terminal = try open(leader)
        try startClock()
        let steps: [(time: Int, slow: Int, sleep: Int)] = [
            (0, 0, 3_000), (1_999_500, 3_000, 0), (2_000_000, 3_000, 0), (3_999_500, 3_000, 0), (4_000_000, 0, 4_195),
            (5_000_000, 4_195, 0), (7_999_500, 4_195, 20_000), (9_000_000, 20_000, 0), (11_999_500, 0, 0),
        ]
        for step in steps {
            nextTurn(at: step.time)
            try require(
                try dashboard(leader),
                [
                    "nodes.0.slow": step.slow,
                    "nodes.0.usual": step.slow == 20_000 ? Between(4_195, 4_720) : Between(step.slow, step.slow),
                ])
            if step.sleep > 0 { try sleep(user, at: step.time + 1_000, for: step.sleep) }
        }
        let (sleeps, pings): (String, String) = (
            "debug|sleep [calls :3 histogram_usec [:4194 :1 :8388 :2 :33554 :3]]", "ping [calls :2 histogram_usec [:1 :2]]"
        )
        try user.check([
            "LATENCY HISTOGRAM": "[\(sleeps)]", "PING": "+PONG", "PING": "+PONG",
            "LATENCY HISTOGRAM ping none get debug": "[\(pings) \(sleeps)]", "CONFIG SET latency-tracking no": "+OK",
            "PING": "+PONG", "LATENCY HISTOGRAM ping": "[\(pings)]",
            "INFO commandstats latencystats":
                "…sleep:calls=3,usec=27195,usec_per_call=9065.00,…sleep:p50=4…,p99=20000.000,p99.9=20000.000\r…",
            "CONFIG SET latency-tracking yes": "+OK", "PING": "+PONG", "CONFIG RESETSTAT": "+OK",
            "LATENCY HISTOGRAM ping debug": "[]",
        ])
    }

    /// The instantaneous rates are averages over the last 1.6 seconds, from samples that are 100 ms apart.
    func rates() throws(Violation) {
        let user: Terminal = try open(leader)
        var totals: [[Int]] = []
        try startClock()
        for step in 0..<22 {
            nextTurn(at: step * 100_000)
            leader.node?.driverStatistics.bytesWritten += random.next(below: 1 << 20)
            let fields: Fields = Fields(
                try user.ask("INFO stats \(filler("x", count: random.index(below: 2_000)))").plain, items: "\n", sides: ":")
            totals.append(["commands_processed", "net_input_bytes", "net_output_bytes"].map { fields.number("total_" + $0) })
            for _ in 0..<random.index(below: 4) { try user.check(["PING": "+PONG"]) }
            if step < 16 { continue }
            let rates: [Int] = zip(totals[step], totals[step - 16]).map { ($0 - $1) * 10 / 16 }
            let found: [Int] = ["ops_per_sec", "input_kbps", "output_kbps"].map { fields.digits("instantaneous_" + $0) }
            try require(
                found == [rates[0], rates[1] * 100 / 1024, rates[2] * 100 / 1024],
                "the rates are \(found) for \(rates) per second")
        }
        try user.check(["CONFIG RESETSTAT": "+OK", "INFO stats": "…ops_per_sec:0\r…", "SETRANGE big 50000 x": ":50001"])
        try skip(milliseconds: 100)
        try user.check(["PING": "+PONG", "DEL big": ":1", "MEMORY PURGE": "+OK"])
        let memory: Fields = try info(leader, "memory")
        try require(memory, ["used_memory_peak": Between(memory.number("used_memory") + 50_000)])
    }

    /// A monitor sees transactions and scripts but no passwords, and is closed one byte beyond its output limit.
    func monitor() throws(Violation) {
        let (monitor, user): (Terminal, Terminal) = (try open(leader), try open(leader))
        try monitor.check(["MONITOR": "+OK"])
        try startClock()
        nextTurn(at: 42)
        try user.check(["AUTH default x": "+OK", "SELECT 2": "+OK", "MULTI": "+OK", "INCR a": "+QUEUED", "EXEC": "[:1]"])
        try user.check(["EVAL redis.call([[get]],1) 0": "nil"])
        try monitor.expect(
            "+\(firstSecond).000042 [0 \(user.address)] \"AUTH\" \"(redacted)\" \"(redacted)\"", "…\"SELECT\" \"2\"",
            "…\"MULTI\"",
            "…[2 client…\"INCR\" \"a\"", "…[2 client…\"exec\"", "…\"EVAL\"…", "…[2 lua] \"get\" \"1\"")
        try monitor.check(["RESET": "+RESET", "PING": "+PONG", "MONITOR": "+OK"])
        let word: String = filler("x", count: 1_000 - "+\(firstSecond).000000 [2 \(user.address)] \"ECHO\" \"\"\r\n".utf8.count)
        try user.check(["ECHO \(word)": word])
        try monitor.expect("+…x\"")
        try user.check(["ECHO x\(word)": "x…"])
        try expectLog(leader, .warning, "closed client \(monitor.address): slow MONITOR reader with 1001 bytes…limit of 1000")
        monitor.close()
        try user.check(["INFO stats": "…limit_disconnections:1\r…", "CONFIG RESETSTAT": "+OK"])
        try user.check(["INFO stats": "…limit_disconnections:0\r…"])
    }
}
