import Base
import Commands
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

@testable import Simulator

/// The files of snapshots, and the downloads of those files, of the log and of RDB files.
final class SnapshotFileDrills: Drill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("partContents", partContents) { $0.nodeCount = 3 }, exercise("retention", retention),
            exercise("failedWrites", failedWrites), exercise("diskReserve", diskReserve),
            exercise("failedReads", failedReads) { $0.raft.cacheBytesMax = 1 },
            exercise("logReplyLimit", logReplyLimit) { $0.log.segmentBytes = 2 << 20 },
            exercise("shardMajorities", shardMajorities) { ($0.shardCount, $0.nodeCount) = (2, 3) },
            exercise("rdbRequests", rdbRequests), exercise("slowRDBClients", slowRDBClients),
            exercise("rdbShutdown", rdbShutdown),
            exercise("duringScript", duringScript) {
                ($0.node.scriptSlice, $0.node.scriptQuota) = (100, 2_000)
                $0.turn = .microseconds(100)...Nanoseconds.microseconds(100)
                $0.shardCount = 2
            },
            exercise("heldWrites", heldWrites) { $0.shardCount = 2 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) { options.nodeCount = 1 }

    private func take(_ options: String = "", waits: Bool = true) throws(Violation) -> SnapshotID {
        let id: SnapshotID = SnapshotID(UInt64(try ask(leader, "KV.SNAPSHOT TAKE \(options)").plain) ?? 0)
        if waits { try wait(promptly * 2) }
        return id
    }

    private func requireFiles(parts: some Sequence<SnapshotID>, manifests: some Sequence<SnapshotID>) throws(Violation) {
        try wait(promptly)
        let found: [String] = leader.disk.files.keys.map(\.text).filter { $0.hasPrefix("part-") || $0.hasPrefix("cut-") }.sorted()
        let wanted: [String] =
            manifests.map { "cut-" + String($0.rawValue, radix: 16) } + parts.map { "part-" + String($0.rawValue, radix: 16) }
        try require(found == wanted, "the snapshot files are \(found), not \(wanted)")
    }

    /// A part holds the leader's Raft state and unapplied entries, and a reader rejects sections that don't belong together.
    func partContents() throws(Violation) {
        try write(at: leader)
        for follower in followers { follower.pausedUntil = world.time + promptly * 2 }
        let writer: Terminal = try open(leader)
        writer.send(drawWrite())
        try wait(promptly)
        let id: SnapshotID = try take("CAUSAL", waits: false)
        let layout: ByteLayout = localState(waitingBytes: try info(leader, "coracle").number("proposals_waiting_bytes"))
        try wait(promptly * 3)
        try writer.expect("+OK")
        let (file, copy): (SnapshotSections, ByteBuffer) = (SnapshotSections(.part(id), of: leader), ByteBuffer())
        try layout.verify(file[.group], "a local state") { LocalState(decoding: $0) != nil }
        file[.group].withView(LocalState.init(decoding:))?.encode(into: copy)
        try require(copy.view.array == file[.group], "a local state changes when it is read")
        let mixed: String = "…different points in time or different nodes…"
        let changes: [(String, (inout SnapshotSections) -> Void)] = [
            ("accepted", { _ in }), ("…version 2…", { $0.contents[.group]?[4] = 2 }),
            ("…version 3…", { $0.contents[.channels]?[4] = 3 }),
            ("…group section…", { $0.contents[.group]?[3...4] = [0, 9] }),
            ("…channel section…", { $0.contents[.channels]?[0] = 0 }),
            ("…match its summary…", { $0.contents[.channels]?[28] ^= 1 }), (mixed, { $0.contents[.group]?[12] ^= 4 }),
            (mixed, { $0.header?.snapshot += 1 }), (mixed, { $0.header?.nodeID = self.followers[0].id }),
        ]
        for (pattern, change) in changes {
            var (changed, verdict): (SnapshotSections, String) = (file, "accepted")
            change(&changed)
            var loader: SnapshotPartFile.Loader = .init(
                file: "copy", clusterID: leader.identity.clusterID, nodeID: nil, commands: .standard)
            do {
                try changed.bytes.withUnsafeBytes { try loader.append(ByteView($0)) }
                _ = try loader.finish()
            } catch { verdict = "\(error)" }
            try require(verdict, matches: pattern, "the verdict on a part")
        }
    }

    private func localState(waitingBytes: Int) -> ByteLayout {
        guard let node = leader.node else { unreachable("the leader is running") }
        let (raft, applied, last): (Raft, LogIndex, LogIndex) = (node.raft, node.machine.appliedIndex, node.lastIndex)
        let sessions: [String] = machines.compactMap { member in
            node.machine.lastApplied(of: member.id).map { "4:\(member.id) 8:\($0.incarnation.rawValue) 8:\($0.number)" }
        }
        let tail: [String] = (raft.log.entries(from: applied.next, through: last) ?? []).map {
            "8:\($0.term) 1:0!9 4:\($0.payload.count) " + ByteLayout.raw($0.payload.array)
        }
        let fields: [String] = [
            "\(ByteLayout.raw("CRLS".utf8))!0 4:1!0!2 4:\(node.id) 8:\(node.incarnation.rawValue) 4:\(GroupID.first.rawValue) 8:?",
            "8:\(raft.term) 4:\(node.id) 1:3!9 4:\(node.id) 8:0!\(applied.next) 8:\(last)!\(last.next) 8:\(raft.durableIndex)!\(last.next)",
            "8:\(applied)!0!\(last.next) 8:\(applied)!0 8:0 8:\(raft.term)",
            ByteLayout.list(raft.log.runs.map { "8:\($0.first) 8:\($0.term)" }, width: 4),
            ByteLayout.list(raft.peers.map { "4:\($0.peer) 1:1!9 8:\($0.matchIndex) 8:?" }, width: 4),
            "8:\(node.machine.time.microseconds)", ByteLayout.list(sessions, width: 4),
            "8:? 8:? 8:\(node.machine.lastApplied(of: node.id)?.number ?? 0) 8:\(waitingBytes)", ByteLayout.list(tail, width: 4),
        ]
        return ByteLayout(fields.joined(separator: " "))
    }

    /// A sharded snapshot does not wait for a node that is down, and is strict if it has a majority of each shard.
    func shardMajorities() throws(Violation) {
        let victims: [Machine] = followers(of: 1)
        try wait(keepaliveInterval * 2)
        for (victim, outcome) in zip(victims, ["partial and strict: 5", "partial: 4"]) {
            try crash(victim)
            try wait(promptly)
            try expectLog(leader, .notice, "snapshot \(try take()) is \(outcome) parts, …node \(victim.id): not connected…")
        }
        for victim in victims { try simulation.nodeDriver.start(victim) }
        try wait(keepaliveInterval * 4)
        try elect()
    }

    /// A node keeps the files of 8 snapshots and the status of 128, and never serves a damaged manifest or keeps an unfinished file.
    func retention() throws(Violation) {
        var ids: [SnapshotID] = []
        for _ in 0..<9 { ids.append(try take()) }
        try requireFiles(parts: ids[1...], manifests: ids[1...])
        let (machine, disk): (Machine, SimulatedDisk) = (leader, leader.disk)
        try crash(machine)
        var files: [SnapshotSections] = ids.map { SnapshotSections(.manifest($0), of: machine) }
        let read: ClusterID? = files[8].bytes.withView { try? SnapshotManifestFile.read($0, file: "copy").clusterID }
        try require(read == machine.identity.clusterID, "a manifest names another cluster")
        files[1].contents[.manifest]?[4] = 3
        files[2].header?.snapshot += 1
        (files[3].header, files[4]) = (nil, files[8])
        for index in 1...4 { disk.install(SnapshotFile.manifest(ids[index]).name, bytes: files[index].bytes) }
        disk.install(SnapshotFile.part(ids[0]).name.temporary, bytes: [])
        disk.files[SnapshotFile.part(ids[4]).name] = nil
        for id in 1...121 { disk.install(FileName("part-00000000000000" + String(256 + id, radix: 16).dropFirst()), bytes: []) }
        try simulation.nodeDriver.start(machine)
        try elect()
        for reason in ["version 3", "holds no manifest", "ends inside its header"] {
            try expectLog(machine, .warning, "skipped a snapshot manifest: …\(reason)…")
        }
        let listed: [Fields] = try ask(machine, "KV.SNAPSHOT LIST").items.map { Fields($0) }
        try require(listed.map { $0["id"] } == (2...121).map { "\($0)" } + ids[1...].map { "\($0)" }, "LIST has other snapshots")
        try require(listed[118...].map { $0["part"].prefix(1) }.joined(), matches: "nssssnssss", "which parts are stored")
        for item in listed[119...123] {
            try require(item, ["state": "stored", "manifest-bytes": 0])
            try ask(machine, "KV.SNAPSHOT REMOVE \(item["id"])", gives: .ok)
        }
        try wait(promptly * 10)
        try requireFiles(parts: ids[5...], manifests: ids[5...])
    }

    /// A part or manifest that can't be written or read back is logged and removed.
    func failedWrites() throws(Violation) {
        var parts: [SnapshotID] = []
        leader.nextResourceReportAt = .never
        for file in ["part", "manifest"] {
            for failure in ["could not be written: the disk is full", "failed verification: …"] {
                let id: SnapshotID = try take(waits: false)
                if file == "manifest" {
                    try expectLog(leader, .notice, "snapshot \(id) is complete and strict: 1 parts…")
                    parts.append(id)
                }
                if failure.hasPrefix("could") { leader.disk.capacity = 0 } else { leader.disk.losesFilesOneIn = 1 }
                if leader.disk.capacity > 0 { try ask(leader, "KV.SNAPSHOT REMOVE \(id)", fails: "ERR the snapshot is still") }
                try expectLog(leader, .error, "snapshot \(id): the \(file) \(failure)")
                (leader.disk.capacity, leader.disk.losesFilesOneIn) = (.max, 0)
                let status: Fields = Fields(try ask(leader, "KV.SNAPSHOT STATUS \(id)"))
                try require(status, ["state": file == "part" ? "aborted" : "complete", "manifest-bytes": 0])
                try requireFiles(parts: parts, manifests: [])
            }
        }
    }

    /// The oldest parts are dropped to keep 1.25 times the reserve free, counting the bytes written and dropped since the measurement.
    func diskReserve() throws(Violation) {
        func report(free: Int) { world.post(.event(.diskSpace(free: UInt64(free), fileSystem: 1)), to: leader) }
        try wait(keepaliveInterval * 3)
        leader.nextResourceReportAt = .never
        var measurements: Int = 0
        leader.harness.observe = { [unowned self] _ in measurements += leader.node?.wantsDiskMeasurement == true ? 1 : 0 }
        var ids: [SnapshotID] = []
        for _ in 0..<4 { ids.append(try take()) }
        try require(measurements <= 4, "four parts ask for \(measurements) disk measurements")
        let used: Int = leader.node?.machine.usedMemory ?? 0
        let needed: Int = (1 << 20 + 3 * used + min(used, world.options.log.segmentBytes)) * 5 / 4
        for free in [1 << 30, needed] { report(free: free) }
        try requireFiles(parts: ids, manifests: ids)
        for dropped in 1...2 {
            for _ in 0..<2 { report(free: needed - 1) }
            try wait(.microseconds(50))
            report(free: needed - 1)
            try requireFiles(parts: ids[dropped...], manifests: ids)
        }
        report(free: needed)
        ids.append(try take())
        try requireFiles(parts: ids[3...], manifests: ids)
        report(free: needed * 9 / 10)
        try expectLog(
            leader, .error, "snapshot \(try take()): the part does not fit: snapshots must leave \(needed >> 20 + 1) MiB…")
        try requireFiles(parts: [], manifests: ids)
    }

    /// Only a part's last chunk counts as a backup. A failed read is an error, and at most 8 reads of the log run at once.
    func failedReads() throws(Violation) {
        let older: SnapshotID = try take()
        world.skip(.milliseconds(2_000), suspends: false)
        let (id, terminal): (SnapshotID, Terminal) = (try take(), try open(leader))
        let (fetch, time): (String, Int) = ("KV.SNAPSHOT FETCH \(id)", Int(id.rawValue >> 22 / 1_000))
        for (range, backup) in [
            ("\(id) PART 0 4096", 0), ("\(id) MANIFEST 0 1048576", 0), ("\(id) PART 4096 1048576", time),
            ("\(older) PART 0 1048576", time),
        ] {
            try require(try !terminal.ask("KV.SNAPSHOT FETCH \(range)").isError, "FETCH \(range) fails")
            try require(try info(leader, "coracle"), ["last_backup_timestamp_seconds": backup])
        }
        try terminal.pipeline([
            "KV.SNAPSHOT LOG 1": "[:1 …", "\(fetch) PART 0 1052672": "-ERR offset…at most 1048576,…",
            "\(fetch) PART 0 4096": "[:…",
            "\(fetch) PART -4096 4096": "-ERR offset…", "\(fetch) LOG 0 4096": "-ERR syntax error",
        ])
        var readers: [Terminal] = []
        for _ in 0..<9 { readers.append(try open(leader)) }
        leader.disk.stall = promptly
        for (index, reader) in readers.enumerated() { reader.send(index == 8 ? "\(fetch) PART 0 4096" : "KV.SNAPSHOT LOG 1") }
        try wait(.milliseconds(1))
        leader.disk.stall = Nanoseconds(0)
        for reader in readers[7...] { reader.close() }
        try terminal.check(["KV.SNAPSHOT LOG 1": "-ERR 8 reads of the log are in progress…", "KV.SNAPSHOT REMOVE \(id)": "+OK"])
        for reader in readers[..<7] { try reader.expect("[:1 …") }
        try requireFiles(parts: [older], manifests: [older])
        try terminal.check(["CONFIG RESETSTAT": "+OK"])
        leader.disk.speed.failedReadsOneIn = 1
        try terminal.check(["KV.SNAPSHOT FETCH \(older) PART 0 4096": "-ERR the file can't be read: the disk can't read it"])
        try terminal.check(["KV.SNAPSHOT LOG 1": "-ERR this node's log can't be read: the disk can't read it"])
        leader.disk.speed.failedReadsOneIn = 0
        let counts: Fields = try info(leader, "commandstats persistence")
        for name in ["fetch", "log"] { try require(counts.row("cmdstat_kv.snapshot|\(name)"), ["calls": 1, "failed_calls": 1]) }
        try expectLog(leader, .error, "…the disk can't read it…")
    }

    /// A reply of KV.SNAPSHOT LOG has at most 1 MiB of entries, or one larger entry.
    func logReplyLimit() throws(Violation) {
        let terminal: Terminal = try open(leader)
        func append(_ count: Int) throws(Violation) -> LogIndex {
            terminal.send(
                bytes: Array("*2\r\n$3\r\nDEL\r\n$\(count)\r\n".utf8) + [UInt8](repeating: 65, count: count) + [13, 10])
            try terminal.expect(":0", within: promptly * 5)
            return leader.seen.commitIndex
        }
        func size(from index: LogIndex) throws(Violation) -> Int {
            if case .bulk(let bytes) = try terminal.ask("KV.SNAPSHOT LOG \(index)").items.last { bytes.count } else { 0 }
        }
        try wait(keepaliveInterval * 3)
        let start: LogIndex = try append(20_000)
        let small: Int = try size(from: start)
        for count in [1 << 20 - 2 * small + 20_000, 20_001] { _ = try append(count) }
        let sizes: [Int] = [try size(from: start), try size(from: start.next), try size(from: try append(1 << 20 - 20))]
        try require(sizes == [1 << 20, 1 << 20 - small, 1 << 20 + small - 20_020], "the replies have \(sizes) bytes")
        guard case .bulk(let entry) = try terminal.ask("KV.SNAPSHOT LOG \(try append(1))").items.last else {
            throw Violation(.drill, "a reply has no entries")
        }
        for length in 0...entry.count {
            let count: Int? = (entry + entry[..<length]).withView { EntryRecords.decode($0, first: start)?.count }
            try require(count == [0: 1, entry.count: 2][length], "an entry and \(length) more bytes are decoded wrongly")
        }
    }

    private func download(_ options: String = "", login: String = "SELECT 0") throws(Violation) -> Terminal {
        let terminal: Terminal = try open(leader)
        try terminal.pipeline([login: "+OK", "REPLCONF capa eof": "+OK", "REPLCONF rdb-only 1 \(options)": "+OK"])
        terminal.stopReading(bytes: 4_096)
        terminal.send("SYNC")
        try wait(promptly)
        return terminal
    }

    /// SYNC needs both options, a plain connection and permission to read the keys, and its file names its time and log index.
    func rdbRequests() throws(Violation) {
        let (options, plain): (String, String) = ("REPLCONF capa eof rdb-only 1", "-ERR SYNC needs a connection without…")
        try open(leader).check([
            "REPLCONF": "-…", "REPLCONF capa eof rdb-only": "-…", "REPLCONF rdb-only 0": "-…", "REPLCONF rdb-filter-only 1": "-…",
            "REPLCONF capa eof port functions": "-…", "REPLCONF capa psync2 rdb-only 1": "+OK", "SYNC": "-…", options: "+OK",
            "CLIENT TRACKING ON": "+OK", "SYNC": plain, "ACL SETUSER some on nopass +@all ~a*": "+OK",
        ])
        try open(leader).check([
            "REPLCONF capa eof": "+OK", "SYNC": "-…", options: "+OK", "AUTH some x": "+OK", "SYNC": "-NOPERM SYNC…",
        ])
        try open(leader).check([options: "+OK", "HELLO 3": "%…", "SUBSCRIBE a": ">…", "SYNC": plain])
        let crowded: Terminal = try open(leader)
        try crowded.check(["DEBUG POPULATE 1": "+OK", options: "+OK"])
        crowded.send(Array(repeating: "KV.SNAPSHOT TAKE", count: 8) + ["SYNC", "PING"])
        for _ in 0..<8 { _ = try crowded.next() }
        try crowded.expect("-ERR can't send an RDB file: 8 point-in-time views are open…", "+PONG")
        try ask(leader, "CONFIG RESETSTAT", gives: .ok)
        let terminal: Terminal = try download("rdb-filter-only functions", login: "AUTH some x")
        try expectLog(leader, .notice, "sent an RDB file to client \(terminal.address)")
        var bytes: [UInt8] = []
        while let chunk = terminal.link.pipes[1].take() { bytes += chunk }
        terminal.close()
        let text: String = String(decoding: bytes, as: UTF8.self)
        try require(text, matches: "$EOF:…REDIS…redis-ver…redis-bits…ctime…coracle-index…", "an RDB file")
        try require(try info(leader, "commandstats").row("cmdstat_sync"), ["calls": 1])
        try open(leader).check([options: "+OK", "MONITOR": "+OK", "SYNC": plain])
    }

    /// Two downloads run at once, each 512 KiB ahead of its client. One fails after a stall of 60 s, or if old values fill the memory.
    func slowRDBClients() throws(Violation) {
        let terminal: Terminal = try open(leader)
        try terminal.check(["DEBUG POPULATE 100 k 30000": "+OK", "REPLCONF capa eof rdb-only 1": "+OK"])
        let (stalled, slow): (Terminal, Terminal) = (try download(), try download())
        try terminal.check(["SYNC": "-ERR this node is sending 2 RDB files…"])
        try require(try info(leader, "clients"), ["client_recent_max_output_buffer": Between(512 << 10, 576 << 10 + 30_000)])
        world.skip(.milliseconds(59_970), suspends: true)
        slow.link.capacity = 700_000
        world.post(.writable(slow.link, side: 1), to: leader)
        try undisturbed { () throws(Violation) in try wait(.milliseconds(19)) }
        try expectLog(leader, .warning, "the RDB download of client \(stalled.address) failed: it made no progress for 60 s")
        try undisturbed { () throws(Violation) in try wait(promptly * 3) }
        try require(stalled.link.ends[1].isGone, "a failed download stays open")
        slow.link.capacity = 8 << 20
        world.post(.writable(slow.link, side: 1), to: leader)
        try expectLog(leader, .notice, "sent an RDB file to client \(slow.address)")
        try download().close()
        let last: Terminal = try download()
        try terminal.check(["DEL " + (0..<100).map { "k:\($0)" }.joined(separator: " "): ":100"])
        for limit in [9 << 20, 6 << 20] {
            try require(!last.link.ends[1].isGone, "a download fails although its old values fit")
            var sample: MemorySample = MemorySample()
            sample.privateFreeBytes = limit
            world.post(.event(.memory(sample)), to: leader)
            try wait(promptly)
        }
        try expectLog(leader, .warning, "…\(last.address) failed: the old values of changed keys need more than 2048 KiB…")
        for one in [stalled, slow, last] { one.close() }
    }

    /// A stopping node ends a download, and does not wait for its client.
    func rdbShutdown() throws(Violation) {
        let machine: Machine = leader
        try open(machine).check(["DEBUG POPULATE 30 k 30000": "+OK"])
        let terminal: Terminal = try download()
        machine.harness.mayExit = true
        world.post(.event(.shutdownRequested), to: machine)
        try expectLog(machine, .warning, "the RDB download of client \(terminal.address) failed: this node is shutting down")
        try expect("the exit", within: promptly) { !machine.isUp }
        terminal.close()
        try simulation.nodeDriver.start(machine)
        try elect()
    }

    /// A node writes its parts after the running script, except those of the snapshots that were aborted meanwhile.
    func duringScript() throws(Violation) {
        let runner: Terminal = try open(leader(of: 1))
        runner.send("EVAL 'for i=1,30000 do end' 0")
        try runner.expectNothing()
        var ids: [SnapshotID] = []
        for _ in 0..<3 { ids.append(try take("CAUSAL", waits: false)) }
        try ask(leader, "KV.SNAPSHOT ABORT \(ids[1])", gives: .ok)
        try runner.expectNothing()
        try runner.expect("nil", within: promptly * 10)
        try wait(promptly * 5)
        for (id, state) in zip(ids, ["complete", "aborted", "complete"]) {
            try require(Fields(try ask(leader, "KV.SNAPSHOT STATUS \(id)")), ["state": state])
            let isStored: Bool = runner.machine.disk.files[SnapshotFile.part(id).name] != nil
            try require(isStored == (state == "complete"), "snapshot \(id) is \(state), but its part's presence is \(isStored)")
        }
    }

    /// A shard commits no write until the last marker of a strict snapshot. It waits idly, and then answers at once.
    func heldWrites() throws(Violation) {
        let (taker, writer): (Terminal, Terminal) = (try open(leader), try open(leader))
        for terminal in [taker, writer] { try terminal.ask("ACL WHOAMI") }
        let resumesAt: Instant = world.time + promptly * 5
        leader(of: 1).pausedUntil = resumesAt
        taker.send("KV.SNAPSHOT TAKE")
        try wait(promptly)
        let committed: LogIndex = leader.seen.commitIndex
        writer.send("INCR \(key("n", in: 0))")
        try writer.expectNothing()
        var turns: Int = 0
        leader.harness.observe = { _ in turns += 1 }
        world.requestTurn(leader, at: world.time)
        try writer.expectNothing(for: resumesAt - world.time)
        try require(leader.seen.commitIndex == committed, "a write is committed before the last marker")
        try require(turns < 10, "a node that waits for a marker takes \(turns) turns")
        try writer.expect(":1", within: .milliseconds(1))
        try expectLog(leader, .notice, "snapshot \(try taker.next().text) is complete and strict…", within: promptly * 2)
    }
}
