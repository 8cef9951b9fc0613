import Base
import Consensus
import Node

// The HTTP port, as docs/guides/monitoring.md describes it.
extension Visit {
    func checkHTTP() {
        require(get("/health")?.status == 200 && get("/")?.status == 200, "the status is not 200")
        require(get("/nothing")?.status == 404, "the status is not 404")
        // A browser that is sent to a client port must not execute anything.
        let request: String = random.choice(of: ["POST / HTTP/1.1\r\n", "PUT / HTTP/1.1\r\nECHO a\r\nhost: a\r\n\r\n"])
        let wire: Wire = open()
        Array(request.utf8).withView { node.handle(.clientBytes(wire.id, $0), now: now, into: &machine.effects) }
        if isVoid { return }
        traffic.bytesIn += request.utf8.count
        require(isClosedByNode(wire) && read(wire).isEmpty, "a client that sends HTTP is not closed at once")
    }

    func probeReadiness() {
        // A probe is a read, and the cluster settles only when no node has one. On a slow network, random probes would overlap.
        if world.phases.current == .settling && !isFinal { return }
        let mayRefuse: Bool = raft.leader == nil || raft.isResyncing || node.isResyncing || !node.isActive
        guard let response = get("/ready") else {
            require(!mayRefuse, "a node that is resyncing or has no leader does not answer 503 at once")
            let committed: LogIndex = world.machines.map(\.seen.commitIndex).max() ?? .zero
            return record.probes.append((HTTPRequestID(record.requestCount), now.instant, committed))
        }
        let hasReason: Bool = mayRefuse || machine.isStopping || node.isRefusingCommands || world.options.changesMembers
        let mayBeStalled: Bool = uptime >= 5 && response.body.hasPrefix("not ready: it is stalled")
        let isBusy: Bool = node.machine.isScriptSuspended && response.body.hasPrefix("not ready: it is running a long script")
        let isBelowFloor: Bool = node.machine.clusterVersion < .floor && response.body.contains("has not reached cluster version")
        require(response.status == 503 && (hasReason || mayBeStalled || isBusy || isBelowFloor), "the response is \(response)")
    }

    func takeReadiness() {
        for (id, response) in machine.effects.answers {
            guard let index = record.probes.firstIndex(where: { $0.id == id }) else {
                return require(false, "an HTTP request is answered twice")
            }
            let probe = record.probes.remove(at: index)
            if response.status.rawValue != 200 {
                require(now.instant - probe.at >= .milliseconds(1_000), "/ready gives up after less than a second")
                continue
            }
            require(raft.commitIndex >= probe.committed, "/ready is 200 at index \(raft.commitIndex) of \(probe.committed)")
            if record.finalVisit == .awaitsReadiness && record.probes.isEmpty { record.finalVisit = .done }
        }
        if record.finalVisit == .awaitsReadiness && record.probes.isEmpty { record.finalVisit = .wanted }
    }

    func checkDashboard(_ info: Fields, keys: Int) {
        guard let response = get("/cluster.json"), response.status == 200, let data = Fields(json: response.body) else {
            return require(false, "the response is not JSON")
        }
        let (members, voters) = (raft.configuration.members.sorted(), raft.configuration.voters)
        let leader: NodeID? = raft.isResyncing || node.isDiverged ? nil : raft.leader
        expect(
            data,
            [
                "cluster": info["cluster_id"], "node": machine.id, "version": info["cluster_version"], "term": raft.term,
                "leader": leader ?? NodeID(0), "committed": raft.commitIndex, "voters": voters.count,
                "nodes.count": members.count, "snapshots.count": Between(0, 10),
            ])
        require(data["warning"].isEmpty == info["storage_warning"].isEmpty, "the warning differs from storage_warning")
        if let linked { expect(data, ["atHand": voters.count { $0 == machine.id || linked.contains($0) }]) }
        for (index, id) in members.enumerated() {
            let (prefix, isLinked) = ("nodes.\(index).", id == machine.id || linked?.contains(id) == true)
            // The history has one sample per second.
            let samples: Between = Between(isFinal && !machine.isStopping ? 1 : 0, min(uptime + 2, 120))
            expect(data, ["id": id, "votes": voters.contains(id), "commandsHistory.count": samples], prefix: prefix)
            if linked != nil { expect(data, ["linked": isLinked], prefix: prefix) }
            if !isLinked { continue }
            expect(data, ["address": addressing(id).text(.ordinary), "dashboard": addressing(id).text(nil)], prefix: prefix)
            if id != machine.id { continue }
            expect(
                data,
                [
                    "lag": info.number("raft_commit_index") - info.number("raft_applied_index"), "keys": keys, "uptime": uptime,
                    "clients": info["connected_clients"], "data": info["used_memory"], "resident": info["used_memory_rss"],
                    "log": info["log_bytes"], "usual": Between(0, data.number(prefix + "slow")),
                    "release": node.options.release.name,
                    "commands": Between(info.number("instantaneous_ops_per_sec"), info.number("instantaneous_ops_per_sec") + 10),
                    // Snapshot parts that are being removed count as free.
                    "diskFree": Between(record.diskFree ?? 0, world.options.takesSnapshots ? .max : record.diskFree ?? .max),
                ], prefix: prefix)
        }
    }

    /// The metrics whose names don't follow from those of their INFO fields.
    private static let renamedMetrics: KeyValuePairs<String, String> = [
        "uptime_seconds": "uptime_in_seconds", "data_memory_bytes": "used_memory", "resident_memory_bytes": "used_memory_rss",
        "state_files_total": "rdb_saves", "client_input_bytes_total": "total_net_input_bytes",
        "node_connections": "cluster_connections",
        "state_file_duration_seconds": "rdb_last_bgsave_time_sec", "cpu_user_seconds_total": "used_cpu_user",
        "connections_received_total": "total_connections_received", "error_replies_total": "total_error_replies",
        "raft_leader": "raft_leader", "raft_commit_index": "raft_commit_index", "turns_total": "turns",
    ]

    /// Call directly after INFO.
    func checkMetrics(_ info: Fields, writes: [Int]) {
        let metrics: Fields = parseMetrics(get("/metrics")?.body ?? "")
        for (name, field) in Visit.renamedMetrics { expect(name, metrics[name], info[field]) }
        // The reply to INFO has itself grown a buffer.
        for field in info.values.keys.sorted() where Int(info[field]) != nil && field != "node_buffer_bytes" {
            if let value = metrics.values[field] ?? metrics.values[field + "_total"] { expect(field, value, info[field]) }
        }
        expect(metrics, ["storage_warning": !info["storage_warning"].isEmpty, "disk_write_seconds_count": writes.count])
        expect("time_seconds in µs", "\(metrics.digits("time_seconds"))", info["server_time_usec"])
        expect("disk_write_seconds_sum in ns", "\(metrics.digits("disk_write_seconds_sum"))", writes.reduce(0, +))
        for bucket in metrics.names(withPrefix: "disk_write_seconds_bucket") {
            let bound: Int = Int(bucket.filter(\.isNumber)) ?? .max
            expect(bucket, metrics[bucket], Between(writes.count { $0 < bound }, writes.count { $0 <= bound }))
        }
        for role in ["leader", "follower", "candidate"] {
            expect(metrics, ["raft_role{state=\"\(role)\"}": info["raft_role"] == role])
        }
        for peer in raft.configuration.members where peer != machine.id {
            let isLinked: Bool = metrics["peer_linked{peer=\"\(peer)\"}"] == "1"
            if let linked { require(isLinked == linked.contains(peer), "peer_linked is wrong for node \(peer)") }
        }
        for field in info.names(withPrefix: "db") {
            expect(metrics, ["database_keys{database=\"\(field.dropFirst(2))\"}": info.row(field)["keys"]])
        }
        for field in info.names(withPrefix: "errorstat_") {
            expect(metrics, ["errors_total{code=\"\(field.dropFirst(10))\"}": info.row(field)["count"]])
        }
        for field in info.names(withPrefix: "cmdstat_") where field != "cmdstat_info" {
            let (row, name) = (info.row(field), String(field.dropFirst(8)))
            let label: String = "{command=\"\(name)\"}"
            expect(metrics, ["commands_total\(label)": row["calls"], "commands_failed_total\(label)": row["failed_calls"]])
            guard info.values["latency_percentiles_usec_\(name)"] != nil else { continue }
            expect(metrics, ["command_duration_seconds_count\(label)": Between(samples(of: name))])
            expect("the duration of \(name)", "\(metrics.digits("command_duration_seconds_sum\(label)") / 1000)", row["usec"])
        }
        let proposed: Int = info.number("entries_proposed")
        expect(metrics, ["queue_seconds_count": proposed, "replication_seconds_count": Between(0, proposed)])
    }

    /// Checks the format, and returns the samples without the prefix `coracle_`. Of the buckets, it keeps only the disk's.
    private func parseMetrics(_ text: String) -> Fields {
        var metrics: Fields = Fields()
        var (family, type, cumulative): (ArraySlice<UInt8>, String, Int) = ([], "", 0)
        for line in Array(text.utf8).split(separator: 0x0A) where !line.starts(with: "# HELP coracle_".utf8) {
            let space: Int = line.lastIndex(of: 0x20) ?? line.startIndex
            let value: String = String(decoding: line[(space + 1)...], as: UTF8.self)
            if line.starts(with: "# TYPE ".utf8) {
                (family, type) = (line[..<space].dropFirst(7), value)
                let isTotal: Bool = family.suffix(6).elementsEqual("_total".utf8)
                require(isTotal ? type == "counter" : type == "gauge" || type == "histogram", "a wrong type: \(type)")
                continue
            }
            let isBucket: Bool = type == "histogram" && line.dropFirst(family.count).starts(with: "_bucket".utf8)
            if isBucket {
                require(Int(value) ?? -1 >= cumulative, "the buckets of a histogram are not cumulative")
                cumulative = Int(value) ?? 0
                if !family.starts(with: "coracle_disk".utf8) { continue }
            }
            let name: String = String(decoding: line[..<space].dropFirst(8), as: UTF8.self)
            require(!family.isEmpty && line.starts(with: family) && Double(value) != nil, "\(name) is malformed or has no type")
            require(metrics.values.updateValue(value, forKey: name) == nil, "\(name) appears twice")
            if type == "histogram" && line.dropFirst(family.count).starts(with: "_count".utf8) {
                expect(name, value, cumulative)
                cumulative = 0
            }
        }
        return metrics
    }
}
