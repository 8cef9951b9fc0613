import Base
import Client
import RESP
import Transfer

/// A node's cumulative counters from INFO, and its reply to KV.TOP.
package struct NodeCounters {
    /// Calls of one or more commands, as totals or per second.
    struct Calls {
        var count = 0.0
        var microseconds = 0.0
        var errors = 0.0

        var meanMicroseconds: Double? { count > 0 ? microseconds / count : nil }

        static func + (a: Calls, b: Calls) -> Calls {
            Calls(count: a.count + b.count, microseconds: a.microseconds + b.microseconds, errors: a.errors + b.errors)
        }
    }

    /// A node's activity per second.
    struct Rates {
        var commands: [String: Calls] = [:]
        /// CPU usage; 1 is one full core.
        var processor: Double
        /// The main thread's part of that, and its time in the kernel.
        var mainThread: (total: Double, system: Double) = (0, 0)
        var hasIOThreads: Bool = false

        var total: Calls { commands.values.reduce(Calls(), +) }
    }

    /// The commands with which kvctl watches and backs up a cluster, without their subcommands. They are not counted.
    private static let ownCommands: Set<Substring> = [
        "auth", "info", "kv.member", "kv.shard", "kv.shards", "kv.snapshot", "kv.status", "kv.top",
    ]

    private let time: Instant
    /// The server's `run_id`, which changes at each restart.
    private var run = ""
    private var processorSeconds = 0.0
    private var mainThreadSeconds: (user: Double, system: Double) = (0, 0)
    private var hasIOThreads: Bool = false
    private var commands: [String: Calls] = [:]
    let load: NodeLoad?
    /// The error, if the node has refused KV.TOP.
    let loadRefusal: String?

    /// Parses an INFO reply. Invalid numbers count as 0.
    package init(info: String, top: Reply? = nil, at time: Instant) {
        self.time = time
        load = top.flatMap { $0.isError ? nil : NodeLoad($0) }
        loadRefusal = top.flatMap { $0.isError ? $0.text : nil }
        func number(_ text: Substring?) -> Double {
            text.flatMap { Double($0) }.flatMap { (0...1e19).contains($0) ? $0 : nil } ?? 0
        }
        let info: ServerInfo = ServerInfo(info)
        func seconds(_ name: String) -> Double { number(info[name]?[...]) }
        run = info["run_id"] ?? ""
        processorSeconds = seconds("used_cpu_sys") + seconds("used_cpu_user")
        mainThreadSeconds = (seconds("used_cpu_user_main_thread"), seconds("used_cpu_sys_main_thread"))
        hasIOThreads = info["io_threads_active"] == "1"
        for name in info.fields.keys {
            guard name.hasPrefix("cmdstat_"), !NodeCounters.ownCommands.contains(name.dropFirst(8).prefix { $0 != "|" }) else {
                continue
            }
            func field(_ part: String) -> Double { number(info.text(part, in: name)) }
            commands[String(name.dropFirst(8))] = Calls(
                count: field("calls"), microseconds: field("usec"), errors: field("failed_calls") + field("rejected_calls"))
        }
    }

    /// - Parameter samplingSeconds: how long the node keeps sampling keys without another call.
    init(of address: Address, samplingSeconds: Int) throws(Failure) {
        let deadline = monotonicNow() + .milliseconds(2000)
        let connection: Connection = try Connection(to: address)
        let reply = try connection.ask(["INFO", "server", "cpu", "commandstats"], deadline: deadline)
        if reply.isError { throw Failure("\(address): \(reply.text ?? "error")") }
        let time: Instant = monotonicNow()
        self.init(
            info: reply.text ?? "", top: try? connection.ask(["KV.TOP", "\(samplingSeconds)"], deadline: deadline), at: time)
    }

    /// The rates since an earlier sample. Nil if a restart or CONFIG RESETSTAT reset the counters in between.
    func rates(since before: NodeCounters) -> Rates? {
        guard run == before.run, before.time < time,
            before.commands.allSatisfy({ $0.value.count <= commands[$0.key]?.count ?? 0 })
        else { return nil }
        let seconds = Double((time - before.time).rawValue) / 1e9
        func rate(_ now: Double, _ then: Double) -> Double { min(max(0, now - then) / seconds, 1e15) }
        var rates = Rates(processor: rate(processorSeconds, before.processorSeconds), hasIOThreads: hasIOThreads)
        let system: Double = rate(mainThreadSeconds.system, before.mainThreadSeconds.system)
        rates.mainThread = (rate(mainThreadSeconds.user, before.mainThreadSeconds.user) + system, system)
        for (name, now) in commands {
            let then = before.commands[name] ?? Calls()
            if now.count == then.count && now.errors == then.errors { continue }
            rates.commands[name] = Calls(
                count: rate(now.count, then.count), microseconds: rate(now.microseconds, then.microseconds),
                errors: rate(now.errors, then.errors))
        }
        return rates
    }
}
