import Base
import Consensus
import Database
import Node
import Storage

// INFO, KV.STATUS and MEMORY STATS, as docs/reference/figures.md defines their fields.
extension Visit {
    /// The counters that never decrease within an incarnation, except by CONFIG RESETSTAT.
    static let counters: [String] = [
        "rdb_saves", "state_files_installed", "total_connections_received", "total_commands_processed", "total_net_input_bytes",
        "rejected_connections", "expired_keys", "expired_subkeys", "evicted_keys", "oom_refusals", "keyspace_hits",
        "keyspace_misses", "total_error_replies", "digest_checks", "digest_mismatches", "leaderships", "turns",
        "entries_proposed", "entry_bytes_proposed", "entries_applied", "commands_applied", "reads", "read_requests",
        "proposals_forwarded", "peer_frames_in", "peer_frames_out", "used_memory_peak", "digest_checked_index",
    ]

    func checkInfo() {
        let wire: Wire = open()
        // The simulator is the driver, so it supplies the driver's numbers.
        let driver: DriverStatistics = node.driverStatistics
        driver.residentBytes = Int(random.next(below: 1 << random.number(in: 8...42)))
        let userMicroseconds: UInt64 = driver.cpuMicroseconds().user + random.next(below: 2_000_000)
        driver.cpuMicroseconds = { (userMicroseconds, 0) }
        driver.diskWriteTime = DurationHistogram()
        let writes: [Int] = (0...random.index(below: 200)).map { _ in Int(random.next(below: 1 << random.number(in: 12...35))) }
        for write in writes { driver.diskWriteTime.record(Nanoseconds(UInt64(write))) }
        if random.chance(1, in: 2) { converse(wire, ["GET": "-ERR wrong number", "NOSUCH": "-ERR unknown", "ECHO a": "a"]) }
        let settings: Fields = Fields(ask(wire, "CONFIG GET maxclients latency-tracking"))
        let (status, memory) = (Fields(ask(wire, "KV.STATUS")), Fields(ask(wire, "MEMORY STATS")))
        let lastSave: String = ask(wire, "LASTSAVE").plain
        let info: Fields = askInfo(wire, "all")
        if isVoid { return }
        expect(info, ["maxclients": settings["maxclients"], "rdb_last_save_time": lastSave])
        checkRaft(info)
        checkFiles(info)
        checkData(info)
        if !traffic.wasReset { checkTraffic(info, tracksLatency: settings["latency-tracking"] == "yes") }
        checkDriver(info, writes: writes.sorted())
        checkStatus(status, memory, info)
        if random.chance(1, in: 3) { checkDashboard(info, keys: status.number("keys")) }
        if random.chance(1, in: 8) { checkMetrics(info, writes: writes) }
        (record.lastInfo, record.raftEntries) = (info, 0)
        guard isFinal, ask(wire, "CONFIG RESETSTAT") == .ok else { return }
        expect(
            askInfo(wire, "stats errorstats commandstats"),
            [
                "total_connections_received": 0, "total_commands_processed": 1, "total_error_replies": 0, "errorstat_ERR": "",
                "total_net_input_bytes": Between(1, 100), "keyspace_hits": 0, "keyspace_misses": 0, "expired_keys": 0,
                "cmdstat_info": "", "acl_access_denied_auth": 0, "rejected_connections": 0,
            ])
    }

    private func checkRaft(_ info: Fields) {
        let applied: Int = Int(node.machine.appliedIndex.rawValue)
        let role: String = raft.role == .leader ? "leader" : raft.role == .follower ? "follower" : "candidate"
        let (wall, slack) = (Int(now.wall.microseconds), wallSlack ?? 0)
        let wasLeader: Bool = machine.seen.leaderships > 0
        expect(
            info,
            [
                "node_id": machine.id, "incarnation": "\(node.incarnation)", "cluster_id": "\(machine.identity.clusterID)",
                "master_replid": "\(machine.identity.clusterID)00000000", "cluster_version": "\(node.machine.clusterVersion)",
                "uptime_in_seconds": uptime, "uptime_in_days": uptime / 86_400,
                "server_time_usec": Between(wall - slack, wall + slack, if: wallSlack != nil),
                "standing": raft.isResyncing || node.isDiverged ? "returning" : "whole", "diverged": node.isDiverged,
                "raft_role": role, "raft_term": raft.term, "raft_leader": raft.leader ?? NodeID(0),
                "raft_commit_index": raft.commitIndex, "master_repl_offset": raft.commitIndex, "raft_applied_index": applied,
                "raft_last_index": raft.lastIndex, "raft_durable_index": raft.durableIndex, "turns": record.turns,
                "lease_held": raft.holdsLease(at: now.instant), "lease_read_batches": Between(0, wasLeader ? .max : 0),
                "lease_read_fallbacks": Between(0, wasLeader ? .max : 0),
                "local_read_batches": Between(0, world.options.readModeClientCount > 0 ? .max : 0),
                "local_read_fallbacks": Between(0, world.options.readModeClientCount > 0 ? .max : 0),
                "leaderships": machine.seen.leaderships, "entries_proposed": Between(0, wasLeader ? .max : 0),
                "entry_bytes_proposed": Between(info.number("entries_proposed"), wasLeader ? .max : 0),
                "entries_applied": Between(applied - record.appliedAtStart, applied, if: node.stateFilesInstalled == 0),
                "digest_checked_index": Between(min(info.number("digest_checks"), 1), Int(raft.commitIndex.rawValue)),
                "digest_conflict": Between(0, node.hasSeenDigestsDiffer ? 1 : 0), "import_active": 0,
                "import_connected": 0, "import_started_timestamp_seconds": 0, "import_last_batch_timestamp_seconds": 0,
                "digest_mismatches": Between(0, node.hasSeenDigestsDiffer ? .max : 0),
                "proposals_forwarded": Between(0, world.machines.count > 1 ? .max : 0),
                "cluster_connections": Between(
                    machine.peerLinks.count { !$0.ends[side(of: $0)].isGone }, record.links.count - record.closedLinks),
                "peer_frames_out": Between(record.framesOut), "peer_frames_in": record.framesIn,
            ])
        require(info["run_id"].count == 40 && info["run_id"].allSatisfy(\.isHexDigit), "run_id is \(info["run_id"])")
        guard let last = record.lastInfo else { return }
        for name in Visit.counters where !traffic.wasReset { expect(name, info[name], Between(last.number(name))) }
        func growth(_ name: String) -> Int { info.number(name) - last.number(name) }
        expect("run_id", info["run_id"], last["run_id"])
        if last["raft_role"] == "leader" && role == "leader" && growth("raft_term") == 0 {
            let proposed: Int = growth("raft_last_index") - record.raftEntries
            expect("the growth of entries_proposed", "\(growth("entries_proposed"))", proposed)
        }
    }

    private func checkFiles(_ info: Fields) {
        let (disk, options) = (machine.disk, world.options)
        let isIntact: Bool = options.filesLostOneIn == 0 && options.disk.failedReadsOneIn == 0 && !options.corruptsDisks
        let name: FileName = StateFileFormat.fileName(
            group: .first, index: LogIndex(UInt64(max(0, info.number("state_file_index")))))
        let fileBytes: Int = info["state_file_index"] == "0" ? 0 : disk.files[name]?.bytes.count ?? -1
        let logBytes: Int = disk.files.reduce(0) { $0 + ($1.key.text.hasPrefix("log-") ? $1.value.bytes.count : 0) }
        let isSaving: Bool = info["rdb_bgsave_in_progress"] == "1"
        // A suspended script leaves its entry half applied, also when a resync has dropped it.
        let isSaved: Bool =
            info["state_file_index"] == info["raft_applied_index"] && !node.machine.isSuspended && !node.isResyncing
        let (saves, savedAt) = (Int(record.saves.count), record.saves.seconds)
        let isDiskIdle: Bool = isFinal && !disk.isBusy && machine.inbox.isEmpty
        expect(
            info,
            [
                "state_file_bytes": Between(fileBytes, fileBytes, if: isIntact), "rdb_saves": saves,
                "state_file_index": Between(saves > 0 && isIntact ? 1 : 0, Int(raft.appliedIndex.rawValue)),
                "log_first_index": raft.baseIndex.next, "log_bytes": Between(logBytes, logBytes, if: isDiskIdle),
                "aof_current_size": info["log_bytes"], "state_files_installed": Int(node.stateFilesInstalled),
                "rdb_last_save_time": Between(
                    savedAt - 1, savedAt + 1, if: saves > 0 && !traffic.wasAskedToSave && wallSlack ?? .max < 1_000_000),
                "rdb_last_bgsave_time_sec": saves > 0 ? Between(0, uptime) : Between(-1, -1),
                "rdb_current_bgsave_time_sec": isSaving ? Between(0, uptime) : Between(-1, -1),
                "rdb_bgsave_in_progress": Between(0, isFinal ? 0 : 1), "current_cow_size": Between(0, isSaving ? .max : 0),
                "current_save_keys_total": Between(0, isSaving ? .max : 0),
                "current_save_keys_processed": Between(0, info.number("current_save_keys_total")),
                "rdb_changes_since_last_save": Between(0, isSaved ? 0 : Int(node.machine.changes)),
            ])
        if node.isDiverged { require(!info["storage_warning"].isEmpty, "a diverged node has no storage_warning") }
        guard isIntact && options.faultWeights.isEmpty else { return }
        let isAbandoned: Bool = info["storage_warning"].hasSuffix(StateView.abandonedReason)
        if world.tolerates(.abandonedView, if: isAbandoned && options.mayAbandonViews) {
            return
        }
        expect(info, ["storage_warning": "", "rdb_last_bgsave_status": "ok"])
    }

    private func checkData(_ info: Fields) {
        let used: Int = node.machine.usedMemory
        expect(
            info,
            [
                "used_memory": used, "used_memory_dataset": used, "used_memory_peak": Between(used),
                "mem_not_counted_for_evict": Between(0, used), "used_memory_peak_perc": percentage(used, info),
                "mem_fragmentation_bytes": node.driverStatistics.residentBytes - used,
            ])
        if world.options.evictionPolicies.isEmpty { expect(info, ["writes_refused_for_memory": 0, "memory_warning": ""]) }
        for database in 0..<16 where !node.isResyncing && !node.machine.isSuspended {
            var (keys, expiring, left): (Int, Int, Int) = (0, 0, 0)
            node.machine.forEachEntry(database) { entry in
                keys += 1
                guard let end = entry.expiryTime else { return }
                (expiring, left) = (expiring + 1, left &+ Int(end - node.machine.time.milliseconds))
            }
            if keys == 0 {
                expect("db\(database)", info["db\(database)"], "")
            } else {
                let average: Int = max(0, left / max(expiring, 1))
                expect(info.row("db\(database)"), ["keys": keys, "expires": expiring, "avg_ttl": average])
            }
        }
    }

    private func percentage(_ used: Int, _ info: Fields) -> String {
        let hundredths: Int = used * 10_000 / max(info.number("used_memory_peak"), 1)
        return "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10)%"
    }

    /// Compares the statistics of commands and errors with the requests and replies on the wire.
    private func checkTraffic(_ info: Fields, tracksLatency: Bool) {
        var reported: [String: (succeeded: Int, failed: Int, microseconds: Int)] = [:]
        var (total, rejected): (Int, Int) = (0, 0)
        for field in info.names(withPrefix: "cmdstat_") {
            let (row, name) = (info.row(field), String(field.dropFirst(8).prefix { $0 != "|" }))
            let (calls, failed, microseconds) = (row.number("calls"), row.number("failed_calls"), row.number("usec"))
            let sums = reported[name] ?? (0, 0, 0)
            reported[name] = (sums.0 + calls - failed, sums.1 + failed + row.number("rejected_calls"), sums.2 + microseconds)
            expect("usec_per_call of \(field)", "\(row.digits("usec_per_call"))", microseconds * 100 / max(calls, 1))
            (total, rejected) = (total + calls, rejected + row.number("rejected_calls"))
        }
        // This INFO is counted after it has replied.
        reported["info", default: (0, 0, 0)].succeeded += 1
        // CONFIG SET of a cluster-wide parameter is executed as KV.SET-PARAMETER.
        for name in traffic.calls.keys.sorted() where name != "config" && name != "kv.set-parameter" {
            guard let sent = traffic.calls[name] else { continue }
            let (succeeded, failed, microseconds) = reported[name] ?? (0, 0, 0)
            let open: Int = traffic.hasScripts ? 1 << 40 : sent.open
            require(
                succeeded >= sent.succeeded && succeeded <= sent.succeeded + open && failed >= sent.failed
                    && failed <= sent.failed + 2 * open, "\(name) has \(succeeded) successes and \(failed) errors after \(sent)")
            require(sent.open > 0 || microseconds <= sent.nanoseconds / 1000, "\(name) took \(microseconds) µs after \(sent)")
            if samples(of: name) > 1 && tracksLatency && info.values["cmdstat_\(name)"] != nil {
                let times: Fields = info.row("latency_percentiles_usec_\(name)")
                let (median, high) = (times.digits("p50"), times.digits("p99"))
                require(0 <= median && median <= high && high <= times.digits("p99.9"), "\(name) has no ordered percentiles")
            }
        }
        // A protocol error answers no request, and closes the connection.
        let closed: Int = record.wires.values.count(where: \.isClosing)
        let open: Int = traffic.hasScripts ? 1 << 40 : traffic.calls.values.reduce(closed) { $0 + $1.open }
        var errors: Int = 0
        for code in Set(traffic.errors.keys + info.names(withPrefix: "errorstat_").map { String($0.dropFirst(10)) }).sorted() {
            let (seen, count) = (traffic.errors[code] ?? 0, info.row("errorstat_\(code)").number("count"))
            expect("errorstat_\(code)", "\(count)", Between(seen, seen + open))
            errors += count
        }
        let inputs: [(at: Instant, bytes: Int)] = record.inputSamples
        // The rate is an average over the last second at least, and begins no earlier than a turn before the last two seconds.
        let old = inputs.lastIndex { now.instant - $0.at >= .milliseconds(2_000) }.flatMap { $0 > 0 ? inputs[$0 - 1] : nil }
        let recent: Int =
            traffic.bytesIn - (inputs.first { now.instant - $0.at <= .milliseconds(1_000) }?.bytes ?? traffic.bytesIn)
        let span: Int = max(1, Int((now.instant - (old?.at ?? record.startedAt.instant)).rawValue / 1_000_000))
        let gets: Int = traffic.hits + traffic.misses
        expect(
            info,
            [
                "total_error_replies": errors,
                "total_commands_processed": Between(traffic.hasScripts ? 0 : total, total + rejected),
                "total_connections_received": record.wires.count, "connected_clients": listedWires.count,
                "total_net_input_bytes": Between(traffic.bytesIn - traffic.bytesOfClosed, traffic.bytesIn),
                "rejected_connections": Between(0, closed),
                "keyspace_hits": Between(traffic.hits), "keyspace_misses": Between(traffic.misses),
                "reads": Between(gets - info.number("commands_applied"), info.number("total_commands_processed")),
                "read_requests": Between(min(info.number("reads"), 1) - min(info.number("local_read_batches"), 1)),
                "commands_applied": Between(
                    traffic.calls["exec"] == nil ? (traffic.calls["set"]?.succeeded ?? 0) - info.number("polls") : 0),
                "poll_misses": Between(0, info.number("polls")),
                "instantaneous_input_kbps": Between(
                    (recent - traffic.bytesOfClosed) * 1000 / 1024 / (span + 1) - 1, (traffic.bytesIn - (old?.bytes ?? 0)) / 1024,
                    if: uptime >= 2),
            ])
    }

    /// The least number of latency samples of a command. A node times the commands that it executes. If it learns from a state file
    /// that its client is blocked, it has skipped the command.
    func samples(of name: String) -> Int {
        let mayBeSkipped: Bool = node.stateReplacements > 0 && ["bl", "br", "bz", "xread"].contains(where: name.hasPrefix)
        return mayBeSkipped || traffic.wasReset || traffic.wasConfigured ? 0 : traffic.calls[name]?.timed ?? 0
    }

    private func checkDriver(_ info: Fields, writes: [Int]) {
        /// A percentile is the upper bound of a bucket, which is at most an eighth wide.
        func percentile(_ percent: Int) -> Between {
            let exact: Int = writes[(writes.count * percent + 99) / 100 - 1]
            return Between(exact / 1000, (exact + exact / 8) / 1000)
        }
        let resident: Int = node.driverStatistics.residentBytes
        expect(
            info,
            [
                "used_memory_rss": resident, "disk_write_p50_usec": percentile(50), "disk_write_p99_usec": percentile(99),
                "disk_write_max_usec": (writes.last ?? 0) / 1000,
            ])
        expect("used_cpu_user in µs", "\(info.digits("used_cpu_user"))", Int(node.driverStatistics.cpuMicroseconds().user))
        let unit: Int = (Int.bitWidth - 1 - max(resident, 1).leadingZeroBitCount) / 10
        let hundredths: Int = (resident * 100) >> (10 * unit)
        let human: String = "\(hundredths / 100).\(hundredths / 10 % 10)\(hundredths % 10)" + ["", "K", "M", "G", "T"][unit]
        expect(info, ["used_memory_rss_human": unit == 0 ? "\(resident)B" : human])
    }

    private func checkStatus(_ status: Fields, _ memory: Fields, _ info: Fields) {
        let names: KeyValuePairs<String, String> = [
            "id": "node_id", "incarnation": "incarnation", "cluster-id": "cluster_id", "cluster-version": "cluster_version",
            "version": "coracle_version", "role": "raft_role", "term": "raft_term", "leader": "raft_leader",
            "commit-index": "raft_commit_index", "applied-index": "raft_applied_index", "last-index": "raft_last_index",
            "durable-index": "raft_durable_index", "log-bytes": "log_bytes", "connected-clients": "connected_clients",
            "used-memory": "used_memory", "uptime-seconds": "uptime_in_seconds", "standing": "standing",
            "proposals-waiting-bytes": "proposals_waiting_bytes", "warning": "storage_warning",
            "memory-warning": "memory_warning",
        ]
        for (name, field) in names { expect("\(name) of KV.STATUS", status[name], info[field]) }
        require(status["standing-reason"].isEmpty || status["standing"] == "returning", "a healthy node has a standing-reason")
        for peer in raft.peers {
            expect(status, ["match": peer.matchIndex, "active": peer.recentActive], prefix: "peer-\(peer.peer)-")
        }
        let keys: Int = info.names(withPrefix: "db").reduce(0) { $0 + info.row($1).number("keys") }
        expect(status, ["keys": keys])
        expect(
            memory,
            [
                "total.allocated": info["used_memory"], "dataset.bytes": info["used_memory"], "keys.count": keys,
                "keys.bytes-per-key": keys == 0 ? 0 : info.number("used_memory") / keys, "startup.allocated": 0,
                "overhead.total": memory.number("clients.normal") + memory.number("cluster.links"), "clients.normal": Between(1),
                "allocator.resident": info["used_memory_rss"], "aof.buffer": info["proposals_waiting_bytes"],
            ])
    }
}
