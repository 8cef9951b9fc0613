import Base
import Database
import Node

/// Rare commands, and the housekeeping that a node otherwise needs only after a long time.
final class MaintenanceProcedure: Procedure {
    override class var name: String { "maintenance" }

    override func perform() throws(Violation) {
        try performSome(of: [rewriteLog, logFromScript, restoreForeignDumps, interruptDownload, stallLocalRead, pruneTracking])
        // No node may restart after this step, because it would replay the log with the usual share.
        try performSome(of: [forgetOnceIDs])
    }

    private func info(_ field: String, at machine: Machine) throws(Violation) -> Int {
        Fields(try ask("INFO everything", at: [machine]).plain, items: "\n", sides: ":").number(field)
    }

    private func rewriteLog() throws(Violation) {
        let machine: Machine = random.choice(of: members)
        let written: UInt64? = machine.node?.stateFilesWritten
        try expect("SET \(key("unsaved", in: machine.shard)) a", "OK", at: [machine])
        try expect("BGREWRITEAOF", "Background append only file rewriting …", at: [machine])
        try wait(for: "a state file") { machine.node?.stateFilesWritten != written }
        noteReached("logRewritten")
    }

    /// Every replica runs the script, but only the client's node logs its line.
    private func logFromScript() throws(Violation) {
        let machine: Machine = random.choice(of: members)
        try expect("EVAL \"redis.log(redis.LOG_WARNING, 'line', 1)\" 1 \(key("any", in: machine.shard))", "null", at: [machine])
        try settle()
        for member in members {
            let count: Int = member.logLines.count { $0.message == "script log: line 1" }
            try require(count == (member === machine ? 1 : 0), "node \(member.id) logs a script's line \(count) times")
        }
        noteReached("scriptLogged")
    }

    /// Restores the pair `a 7` from encodings that only other servers write.
    private func restoreForeignDumps() throws(Violation) {
        let ziplist: [UInt8] = [16, 16, 0, 0, 0, 13, 0, 0, 0, 2, 0, 0, 1, 0x61, 3, 0xF8, 0xFF]
        let strings: [UInt8] = [1, 0x61, 1, 0x37]
        let (list, hash, sorted): (String, String, String) = ("LRANGE old 0 -1", "HGETALL old", "ZRANGE old 0 -1 WITHSCORES")
        let forms: [(type: RDBType, head: [UInt8], body: [UInt8], read: String)] = [
            (.listZiplist, [], ziplist, list), (.listQuicklist, [1], ziplist, list), (.list, [2], strings, list),
            (.sortedSetZiplist, [], ziplist, sorted), (.sortedSet, [1], strings, sorted), (.hashZiplist, [], ziplist, hash),
            (.hashTemplate, [1, 1], strings, hash), (.hashZipmap, [7], [1, 1, 0x61, 1, 0, 0x37, 0xFF], hash),
        ]
        for form in forms {
            let buffer: ByteBuffer = ByteBuffer()
            buffer.append(byte: UInt8(form.type.rawValue))
            buffer.append(form.head + form.body)
            DumpPayload.appendFooter(to: buffer, version: UInt16(RDBFormat.versions.upperBound))
            let payload: [UInt8] = withExtendedLifetime(buffer) { buffer.view.array }
            try expect(words("RESTORE old 0") + [payload] + words("REPLACE"), "OK")
            try expect(form.read, "[a 7]")
        }
        noteReached("foreignDumpsRestored")
    }

    /// A node stops while it sends an RDB file. The file has its end mark only if the node has sent all of it.
    private func interruptDownload() throws(Violation) {
        let machine: Machine = random.choice(of: members)
        let client: Client = try connect(to: machine, on: options.isSharded ? .cluster : .ordinary)
        if !options.isSharded { try converse(client, ["REPLCONF capa eof rdb-only 1": "OK"]) }
        write(["SYNC"], to: client)
        _ = try simulation.advance(by: Self.waitMax) { machine.node?.machine.openViews != 0 || isDropped(client) }
        machine.isStopping = true
        world.post(.event(.shutdownRequested), to: machine)
        _ = try replies(of: client)
        let bytes: [UInt8] = client.download ?? []
        if bytes.starts(with: Array("$EOF:".utf8) + bytes.suffix(40)) {
            try require(
                machine.logLines.contains { $0.event == .downloadEnded(isComplete: true) }, "a failed download looks complete")
        }
        if machine.logLines.contains(where: { $0.event == .downloadEnded(isComplete: false) }) { noteReached("downloadFailed") }
    }

    /// A follower stalls in the turn that has queued a local read, for longer than the read's staleness bound.
    private func stallLocalRead() throws(Violation) {
        let shard: ShardID = random.choice(of: options.shards)
        guard let leader = world.leader(of: shard), let follower = follower(in: shard) else { return }
        let (client, key): (Client, String) = (try connect(to: follower), key("local", in: shard))
        try converse(client, ["KV.CONSISTENCY LOCAL 200": "OK"])
        try wait(for: "a local read") { () throws(Violation) in
            try converse(client, ["GET \(key)": "null"])
            return try info("local_read_batches", at: follower) > 0
        }
        guard case .server(_, _, let id)? = client.link?.ends[1], let node = follower.node else { return }
        // `NodeDriver` gives a whole turn one time, so this begins the turn without it.
        Array("GET \(key)\r\n".utf8).withView {
            node.handle(.clientBytes(id, $0), now: follower.clock.now(at: time), into: &follower.effects)
        }
        follower.pausedUntil = time + .milliseconds(300)
        world.requestTurn(follower, at: time)
        try expect("SET \(key) new", "OK", at: [leader])
        try receive("new", by: client, after: "a local read that has become stale")
        noteReached("localReadOutdated")
    }

    /// The tracking table drops the records of over 1,024 invalidated keys. It must still know which live key is the oldest.
    private func pruneTracking() throws(Violation) {
        let machine: Machine = random.choice(of: world.group(.first))
        let (reader, subscriber): (Client, Client) = (try connect(to: machine), try connect(to: machine))
        let (tag, channel): (String, String) = (key("", in: .first), "__redis__:invalidate")
        let keys: [String] = (0..<1_040).map { "\($0)\(tag)" }
        write(["CLIENT ID"], to: subscriber)
        let id: String = try read(subscriber)?.plain ?? ""
        try converse(subscriber, ["SUBSCRIBE \(channel)": "[subscribe \(channel) 1]"])
        try converse(reader, ["CONFIG SET tracking-table-max-keys 2000": "OK", "CLIENT TRACKING on REDIRECT \(id)": "OK"])
        try converse(reader, ["EXISTS oldest\(tag) \(keys.joined(separator: " "))": "0"])
        try expect("MSET \(keys.joined(separator: " a ")) a", "OK")
        for key in keys { try receive("[message \(channel) [\(key)]]", by: subscriber, after: "MSET") }
        try converse(
            reader, ["GET second\(tag)": "null", "CONFIG SET tracking-table-max-keys 2": "OK", "GET third\(tag)": "null"])
        try receive("[message \(channel) [oldest\(tag)]]", by: subscriber, after: "a read beyond the limit")
        try expect("DEL \(keys.joined(separator: " "))", "\(keys.count)")
        noteReached("trackingPruned")
    }

    /// When KV.ONCE ids alone fill their share, the shard forgets the oldest and reports the shorter window. It refuses none.
    private func forgetOnceIDs() throws(Violation) {
        let machine: Machine = random.choice(of: members)
        let (client, counter): (Client, String) = (try connect(to: machine), key("count", in: machine.shard))
        func command(_ id: Int) -> String { "KV.ONCE \(id) INCR \(counter)" }
        for node in members.compactMap(\.node) { OnceRetention(node.machine).setFallbackShare(bytes: 4_000) }
        for ids in [1...1, 2...200, 201...220] {
            write(ids.map(command), to: client)
            for id in ids { try receive("\(id)", by: client, after: "KV.ONCE") }
            // Ids of the same millisecond are forgotten in any order.
            try wait(2)
        }
        try converse(
            client, [command(220): "220", command(201): "-ERR the command with this id was executed", command(1): "221"])
        try require((0...9).contains(info("once_held_window_seconds", at: machine)), "INFO hides that ids were forgotten")
        noteReached("onceIDForgotten")
    }
}
