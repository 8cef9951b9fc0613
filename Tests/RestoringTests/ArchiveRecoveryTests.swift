import Base
import Commands
import Consensus
import Database
import DistributedSnapshot
import RESP
import Storage
import Testing

@testable import DatabaseTestSupport
@testable import Node
@testable import NodeTestSupport
@testable import Restoring
@testable import StorageTestSupport
@testable import TestSupport

/// KV.SNAPSHOT LOG, and replaying and searching the entries that it serves.
@Suite struct ArchiveRecoveryTests {
    private let cluster: MiniCluster
    private let leader: MiniCluster.Machine
    private let place: Int
    private let files = ArchiveFiles()

    init() throws {
        cluster = try MiniCluster(3) { options in
            options.scriptSlice = 1_000
            options.scriptQuota = 20_000
            options.stateFiles.tailBytes = 0
            options.raft.cacheBytesMax = 1_000
            options.raft.spareCacheBytesMax = 1_000
            options.limits.unfragmentedBytesMax = 2_000
            options.limits.fragmentBytesMax = 1_000
        }
        place = cluster.elect()
        try #require(place >= 0)
        leader = cluster.machines[place]
        cluster.run(milliseconds: 600)
    }

    /// Executes commands; returns the index of the last entry.
    @discardableResult private func write(_ commands: String...) throws -> LogIndex {
        for command in commands {
            let reply = cluster.ask(command, leader, milliseconds: 60)
            #expect(!reply.isEmpty && !reply.hasPrefix("-"), "\(command.prefix(40)): \(reply)")
        }
        return try #require(leader.node).machine.appliedIndex
    }

    private func page(from index: LogIndex, _ machine: MiniCluster.Machine? = nil) throws -> (numbers: [Int64], entries: [Entry])
    {
        let machine = machine ?? leader
        let client = cluster.connect(machine)
        cluster.send("KV.SNAPSHOT LOG \(index)\r\n", client, machine)
        cluster.settle()
        var parser = ReplyParser()
        let outcome = (machine.received[client.rawValue] ?? []).withView { parser.next(in: $0) }
        guard case .reply(.array(let fields), _) = outcome, case .bulk(let records)? = fields.dropFirst(4).first else {
            throw StorageError.system(file: "the reply", operation: "parse", reason: "\(outcome)")
        }
        let entries = records.withView { EntryRecords.decode($0, first: index) }
        return (fields.prefix(4).compactMap { if case .integer(let number) = $0 { number } else { nil } }, try #require(entries))
    }

    private func log(_ machine: MiniCluster.Machine? = nil) throws -> [Entry] {
        var entries: [Entry] = []
        while case let more = try page(from: LogIndex(UInt64(entries.count + 1)), machine).entries, !more.isEmpty {
            entries += more
        }
        return entries
    }

    /// Takes a snapshot; returns the bytes of the leader's part.
    private func snapshot() throws -> [UInt8] {
        try write("KV.SNAPSHOT TAKE")
        cluster.run(milliseconds: 120)
        let id = try #require(leader.node?.components.replication.archive.items.last?.id)
        return try #require(leader.disk.files[SnapshotFile.part(id).name])
    }

    private func restore(
        _ part: [UInt8], to target: PointInTimeRecovery.Target
    ) throws -> (machine: StateMachine, leftOut: [String]) {
        var loader = SnapshotPartFile.Loader(file: "part", clusterID: cluster.clusterID, nodeID: nil, commands: .standard)
        try part.withView { try loader.append($0) }
        let loaded = try loader.finish()
        let base = ArchiveRecovery.Base(index: loaded.header.index, term: loaded.header.term, time: loaded.header.time)
        let leftOut = try ArchiveRecovery(try files.archive(), from: base, to: target)
            .replay(onto: loaded.machine, scriptQuota: 20_000)
        return (loaded.machine, leftOut.map(\.command.text))
    }

    // MARK: serving the log

    @Test func everyNodeServesTheSameEntriesFromMemoryAndDisk() throws {
        for number in 0..<20 { try write("SET key\(number) \(String(repeating: "x", count: 200))") }
        cluster.run(milliseconds: 300)
        let (last, readsBefore) = (try write(), leader.reads.count)
        let entries = try log()
        #expect(entries.last?.index == last && leader.reads.count > readsBefore)
        for machine in cluster.machines { try expectEqual(log(machine), entries) }
        let readsAfter = leader.reads.count
        let (numbers, newest) = try page(from: last)
        #expect(newest == entries.suffix(1) && leader.reads.count == readsAfter)
        expectEqual(numbers, [1, Int64(last.rawValue), Int64(last.rawValue), Int64(leader.id.rawValue)])
    }

    @Test func uncommittedEntriesAreNotServed() throws {
        for number in 0..<20 { try write("SET key\(number) \(String(repeating: "x", count: 200))") }
        let last = try write()
        cluster.paused = Set((0..<3).filter { $0 != place })
        cluster.send("SET lost 1\r\n", cluster.connect(leader), leader)
        cluster.run(milliseconds: 20)
        try #require(try #require(leader.node).components.replication.replica.raft.lastIndex > last)
        try expectEqual(log().last?.index, last)
        try expectEqual(page(from: last).entries.count, 1)
    }

    @Test func aReplyIsBounded() throws {
        for number in 0..<24 { try write("SET key\(number) \(String(repeating: "x", count: 50_000))") }
        let entries = try page(from: LogIndex(1)).entries
        #expect(!entries.isEmpty && entries.reduce(0) { $0 + $1.payload.count } <= LogExporter.replyBytesMax)
        #expect(try log().reduce(0) { $0 + $1.payload.count } > LogExporter.replyBytesMax)
    }

    @Test func compactedLogNamesItsFirstEntry() throws {
        let saved = try write("SET a 1", "SAVE")
        try write("SET b 1", "SAVE")
        let (numbers, entries) = try page(from: saved)
        #expect(numbers[0] == Int64(saved.next.rawValue) && entries.isEmpty)
        #expect(try !page(from: saved.next).entries.isEmpty)
    }

    @Test func badRequestsAndUnreadableLogsAreErrors() throws {
        for index in ["-1", "x"] { #expect(cluster.ask("KV.SNAPSHOT LOG \(index)", leader).hasPrefix("-ERR value is not")) }
        for index in [0, UInt64(Int64.max)] { #expect(try page(from: LogIndex(index)).entries.isEmpty) }
        #expect(cluster.ask("MULTI\r\nKV.SNAPSHOT LOG 1\r\nEXEC", leader).contains("-EXECABORT"))
        for number in 0..<20 { try write("SET key\(number) \(String(repeating: "x", count: 200))") }
        cluster.refusesReads = { $0.text.hasPrefix("log-") }
        #expect(cluster.ask("KV.SNAPSHOT LOG 1", leader).hasPrefix("-ERR this node's log can't be read"))
    }

    // MARK: skipping

    private func replay(_ part: [UInt8], skipping index: LogIndex, command: String? = nil) throws -> ForkedHistory {
        func load() throws -> StateMachine {
            var loader = SnapshotPartFile.Loader(file: "part", clusterID: cluster.clusterID, nodeID: nil, commands: .standard)
            try part.withView { try loader.append($0) }
            return try loader.finish().machine
        }
        let original: StateMachine = try load()
        let fork: ForkedHistory = ForkedHistory(try load(), skipping: [index], command: command, scriptQuota: 20_000)
        _ = try ArchiveRecovery(try files.archive(), from: ArchiveRecovery.Base(original), to: .endOfLog)
            .replay(onto: original, fork: fork, scriptQuota: 20_000)
        return fork
    }

    /// Archives the log; returns the first entry that has a command of this name.
    private func archive(finding name: String) throws -> LogIndex {
        let entries: [Entry] = try log()
        files.write(entries)
        var lister: CommandLister = CommandLister(shortens: true)
        let found: Entry? = entries.first { entry in
            entry.kind == .command
                && entry.payload.withView { lister.list($0) }?.commands.contains { $0.arguments.first == name } == true
        }
        return try #require(found).index
    }

    @Test func skippingAFlushKeepsTheRestOfItsEntryAndAllLaterWrites() throws {
        try write("SET old 1", "SET counter 10", "SET text x")
        let part: [UInt8] = try snapshot()
        try write("SET before 1\r\nFLUSHALL\r\nSET after 1", "INCR counter", "LPUSH text y")
        try write("SET large \(String(repeating: "x", count: 5_000))")
        let fork: ForkedHistory = try replay(part, skipping: try archive(finding: "FLUSHALL"))
        expectEqual(fork.skipped.map(\.command.text), ["FLUSHALL"])
        expectEqual(fork.changed.first.map(\.command.text), ["INCR counter"])
        expectEqual(fork.failed.first.map(\.command.text), ["LPUSH text y"])
        expectEqual([fork.keptCount, fork.laterFlushes.count, fork.machine.keyCount(0)], [2, 0, 6])
        expectEqual(LogDriver(try fork.machine.readBack().machine).call("GET counter"), "$2\r\n11\r\n")
    }

    @Test func anEntryWithoutAFlushIsSkippedWholeOrByName() throws {
        try write("SET a 1")
        let part: [UInt8] = try snapshot()
        try write("DEL a\r\nSET b 1", "FLUSHDB")
        let index: LogIndex = try archive(finding: "DEL")
        try expectEqual(replay(part, skipping: index).skipped.map(\.command.text), ["DEL a", "SET b 1"])
        let named: ForkedHistory = try replay(part, skipping: index, command: "del")
        expectEqual(named.skipped.map(\.command.text), ["DEL a"])
        expectEqual(named.laterFlushes.first.map(\.command.text), ["FLUSHDB"])
    }

    @Test func laterUsersAndDeliveriesKeepTheirMeaningWithoutTheFlush() throws {
        try write("MSET a 1 b 1 c 1 d 1 e 1")
        let part: [UInt8] = try snapshot()
        // DEL changes more in the fork than the flush did, so the fork's counter gets ahead.
        try write("FLUSHALL", "DEL a b c d e", "DEL a", "SET a 1", "ACL SETUSER app on nopass ~* +@all")
        let client: ShardedClient = ShardedClient(cluster, on: place)
        client("AUTH app x")
        client("RPUSH jobs one two")
        expectLines([client("BLPOP jobs 0")], "*2 jobs one")
        cluster.run(milliseconds: 500)
        try write("SET last 1")
        let fork: ForkedHistory = try replay(part, skipping: try archive(finding: "FLUSHALL"))
        expectEqual(fork.failed.count, 0)
        expectEqual(LogDriver(fork.machine).call("LRANGE jobs 0 -1"), "*1\r\n$3\r\ntwo\r\n")
    }

    @Test func aTransactionThatTheFlushAbortedStaysAborted() throws {
        try write("SET watched 1")
        let part: [UInt8] = try snapshot()
        let client: ShardedClient = ShardedClient(cluster, on: place)
        client("WATCH watched")
        try write("FLUSHALL")
        expectEqual(client("MULTI", "INCR paid", "EXEC"), "+OK +QUEUED *-1")
        expectEqual(client("MULTI", "INCR paid", "EXEC"), "+OK +QUEUED *1 :1")
        let fork: ForkedHistory = try replay(part, skipping: try archive(finding: "FLUSHALL"))
        expectEqual(LogDriver(fork.machine).call("GET paid"), "$1\r\n1\r\n")
    }

    @Test func aScriptMayRunLongerWithoutTheFlush() throws {
        try write("SET rounds 50000")
        let part: [UInt8] = try snapshot()
        try write("FLUSHALL", "EVAL \"for i = 1, tonumber(redis.call('get','rounds') or 1) do end redis.call('set','done',1)\" 0")
        expectEqual(try replay(part, skipping: try archive(finding: "FLUSHALL")).machine.keyCount(0), 2)
    }

    // MARK: replaying

    @Test func indexAndTimeChooseTheLastEntry() throws {
        let base = try write("SET a 1")
        let part = try snapshot()
        let index = try write("SET b 2", "SET large \(String(repeating: "x", count: 5_000))", "EVAL \"redis.call('incr','c')\" 0")
        let time = cluster.now.wall
        cluster.run(milliseconds: 10)
        let last = try write("FLUSHALL", "SET d 3")
        files.write(try log().filter { $0.index > base })
        for target in [PointInTimeRecovery.Target.index(index), .time(time)] {
            let (machine, leftOut) = try restore(part, to: target)
            #expect(machine.keyCount(0) == 4 && machine.nodesWithSessions.isEmpty && leftOut == ["FLUSHALL", "SET d 3"])
        }
        try expectEqual(restore(part, to: .index(base)).machine.keyCount(0), 1)
        let whole = try restore(part, to: .endOfLog).machine
        #expect(whole.appliedIndex == last && whole.keyCount(0) == 1)
        for target in [PointInTimeRecovery.Target.index(last.next), .time(cluster.now.wall)] {
            #expect(throws: ArchiveRecoveryError.beyondArchive(lastIndex: last, lastTime: whole.time)) {
                try restore(part, to: target)
            }
        }
    }

    @Test func aGapEndsTheReplayAndALaterSnapshotContinues() throws {
        let early = try snapshot()
        let before = try write("SET a 1")
        let time = cluster.now.wall
        let lost = try write("SET b 1", "SET c 1")
        let late = try snapshot()
        let last = try write("SET d 1")
        files.write(try log().filter { $0.index <= before })
        files.write(try log().filter { $0.index > lost })
        try expectEqual(restore(early, to: .index(before)).machine.keyCount(0), 1)
        try expectEqual(restore(late, to: .index(last)).machine.keyCount(0), 4)
        for target in [PointInTimeRecovery.Target.index(before.next), .index(last), .time(time), .endOfLog] {
            let error = #expect(throws: ArchiveRecoveryError.self) { try restore(early, to: target) }
            guard case .gap(let gap, let index, _) = error else { throw try #require(error) }
            #expect(gap.first == before.next && gap.last == lost && index == before)
        }
    }

    @Test func anotherHistoryIsRefused() throws {
        let base = try write("SET a 1")
        let part = try snapshot()
        try write("SET b 1")
        files.write(
            try log().map { Entry(term: Term($0.term.rawValue + 1), index: $0.index, kind: $0.kind, payload: $0.payload) })
        #expect(throws: ArchiveRecoveryError.differentHistory(base)) { try restore(part, to: .endOfLog) }
    }

    @Test func aTimeBeforeTheFirstEntryIsRefused() throws {
        files.write(try log())
        let empty = ArchiveRecovery.Base(index: .zero, term: .zero, time: WallTime(microseconds: 0))
        #expect(throws: ArchiveRecoveryError.beforeCluster) {
            try ArchiveRecovery(try files.archive(), from: empty, to: .time(WallTime(microseconds: 5)))
        }
    }

    // MARK: searching

    @Test func searchFindsCommandsAndKeysWhereverTheyAre() throws {
        let long = String(repeating: "k", count: 100)
        try write(
            "SET a wanted", "MSET x 1 wanted 2", "MULTI\r\nINCR wanted\r\nFLUSHDB\r\nEXEC", "KV.ONCE id DEL wanted",
            "EVAL \"redis.call('del',KEYS[1])\" 1 wanted", "EVAL \"redis.call('del',KEYS[1])\" 1 x wanted",
            "SET \(long) \(String(repeating: "x", count: 5_000))", "SET \(long)2 1", "ACL SETUSER alice >secret")
        let entries = try log()
        func find(_ name: String? = nil, key: String? = nil) -> [String] {
            let command = name.flatMap { Array($0.utf8).withView { CommandTable.standard.find($0) } }
            var lister = CommandLister(
                shortens: true, search: CommandSearch(command: command, key: key.map { Array($0.utf8) }, table: .standard))
            return entries.filter { $0.kind == .command }.flatMap { $0.payload.withView { lister.list($0)?.commands ?? [] } }
                .map { $0.arguments[0].uppercased() }
        }
        expectEqual(find(key: "wanted"), ["MSET", "INCR", "KV.ONCE", "EVAL"])
        expectEqual(find(key: long), ["SET"])
        #expect(find("flushdb") == ["FLUSHDB"] && find("del") == ["KV.ONCE"] && find("acl") == ["ACL"])
        #expect(find("incr", key: "wanted") == ["INCR"] && find("set", key: "wanted").isEmpty)
    }
}
