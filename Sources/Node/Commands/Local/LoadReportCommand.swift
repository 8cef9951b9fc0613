import Base
import Database
import RESP

/// KV.TOP: what `kvctl top` learns from a node beyond INFO. The numbers cover the last `milliseconds`.
struct LoadReportCommand: LocalCommandFamily {
    private static let rowsMax: Int = 10
    private static let slowCommandAgeMax: Nanoseconds = .milliseconds(60_000)

    let call: LocalCall
    let recorder: CommandRecorder
    let profiler: Profiler

    func run() {
        guard arguments.count <= 2, let seconds = arguments.count == 1 ? 10 : parseInteger(arguments[1]),
            (1...7200).contains(seconds)
        else { return replyError("ERR KV.TOP takes 1 to 7200 seconds") }
        recorder.flush()
        profiler.sampler.renewLease(for: .milliseconds(UInt64(seconds) * 1000))
        profiler.shards.probeLinks()
        let windows: [LoadSampler.Window] = profiler.sampler.windows
        let (before, now): (RequestTimes.Totals, RequestTimes.Totals) = (windows[0].totalsAtStart, context.requestTimes.totals)
        let times: StageTimes = now.stages.combined(with: before.stages, &-)
        var numbers: [(String, UInt64)] = [
            ("milliseconds", (context.now.instant - windows[0].start).rawValue / 1_000_000), ("requests", times.requests),
        ]
        numbers += times.stages.map { ("\($0.name)-us", $0.microseconds) }
        numbers.append(("log-writes", now.logWrites &- before.logWrites))
        numbers.append(("log-write-us", (now.logWriteNanoseconds &- before.logWriteNanoseconds) / 1000))
        numbers.append(("busy-us", (now.executionNanoseconds &- before.executionNanoseconds) / 1000))
        numbers.append(("executed", UInt64(windows.reduce(0) { $0 + $1.commands })))
        row(numbers, extra: 4)
        listLinks()
        listKeys(windows)
        listClients()
        listSlowCommands()
    }

    /// Begins a map. The caller adds `extra` more pairs.
    private func row(_ numbers: [(String, UInt64)], texts: [(StaticString, [UInt8])] = [], extra: Int = 0) {
        let writer: ReplyWriter = connection.writer
        writer.map(numbers.count + texts.count + extra)
        for (name, value) in numbers {
            writer.bulk(text: name)
            writer.integer(Int64(clamping: value))
        }
        for (name, value) in texts {
            writer.bulk(name)
            value.withView { writer.bulk($0) }
        }
    }

    private func list<Element>(_ name: StaticString, _ elements: some Collection<Element>, _ write: (Element) -> Void) {
        connection.writer.bulk(name)
        connection.writer.array(elements.count)
        elements.forEach(write)
    }

    private func listLinks() {
        let peers: [Peer] = node.transport.connectedPeers + profiler.shards.leaders.map(\.peer)
        list("links", peers.filter { $0.roundTrips.count == Peer.roundTripsKept }) { peer in
            row([("node", UInt64(peer.id.rawValue)), ("round-trip-us", (peer.roundTrips.min()?.rawValue ?? 0) / 1000)])
        }
    }

    private func listKeys(_ windows: [LoadSampler.Window]) {
        var keys: TopKeys = TopKeys()
        for entry in windows.flatMap({ $0.keys.heaviest(128) }) { keys.add(entry.key, weight: entry.weight) }
        list("keys", keys.heaviest(Self.rowsMax)) { entry in
            row([("commands", UInt64(entry.weight)), ("database", UInt64(entry.key.database))], texts: [("key", entry.key.name)])
        }
    }

    private func listClients() {
        var busy: [(client: ClientConnection, counts: LoadSampler.Counts)] = []
        for client in node.clients.ordered where !isTool(client) {
            let (now, before): (LoadSampler.Counts, LoadSampler.Counts) = (client.counts, client.activity.marks.first)
            let counts: LoadSampler.Counts = LoadSampler.Counts(
                commands: now.commands &- before.commands, bytesIn: now.bytesIn &- before.bytesIn,
                bytesOut: now.bytesOut &- before.bytesOut)
            if counts.commands > 0 { busy.append((client, counts)) }
        }
        list("clients", busy.ordered { $0.counts.commands > $1.counts.commands }.prefix(Self.rowsMax)) { client, counts in
            row(
                [
                    ("id", client.id.rawValue), ("commands", counts.commands), ("bytes-in", counts.bytesIn),
                    ("bytes-out", counts.bytesOut),
                ],
                texts: [
                    ("address", Array(client.address.utf8)), ("name", client.name), ("user", node.describer.userName(of: client)),
                ])
        }
    }

    /// Whether its last command is one with which kvctl watches or backs up the cluster.
    private func isTool(_ client: ClientConnection) -> Bool {
        guard let command = client.activity.lastCommand?.takeUnretainedValue() else { return false }
        return command.scope == .local && command.definition.group == .coracle && command.categories.contains(.dangerous)
    }

    private func listSlowCommands() {
        let (log, now): (RingBuffer<CommandLog.Entry>, Now) = (profiler.log[.slow], context.now)
        let recent: [CommandLog.Entry] = (0..<log.count).reversed().lazy.map { log[$0] }
            .prefix { now.instant - $0.time.instant <= Self.slowCommandAgeMax }.filter { $0.isPrimary && !isPolling($0) }
        var entries: [(entry: CommandLog.Entry, isRunning: Bool)] =
            recent.ordered { $0.value > $1.value }.prefix(Self.rowsMax).map { ($0, false) }
        if let running = profiler.runningCall, let client = running.client, running.isReported,
            profiler.isSlow(now.instant - running.start)
        {
            let microseconds: Int64 = Int64((now.instant - running.start).rawValue / 1000)
            entries.append(
                (
                    CommandLog.Entry(
                        time: now, value: microseconds, words: running.words, client: client, shard: context.id.shard), true
                ))
        }
        list("slow", entries) { entry, isRunning in
            row(
                [
                    ("us", UInt64(entry.value)), ("age-ms", (now.instant - entry.time.instant).rawValue / 1_000_000),
                    ("shard", UInt64(entry.shard.rawValue)), ("running", isRunning ? 1 : 0),
                ], texts: [("address", Array(entry.client.address.utf8)), ("name", entry.client.name)], extra: 1)
            list("command", entry.words) { word in word.withView { connection.writer.bulk($0) } }
        }
    }

    /// Whether it is INFO, or one of the commands with which kvctl watches or backs up the cluster.
    private func isPolling(_ entry: CommandLog.Entry) -> Bool {
        guard let command = entry.words.first?.withView({ node.replica.table.find($0) }) else { return false }
        return command.scope == .local && command.definition.group == .coracle || context.traits.local(command) == .info
    }
}
