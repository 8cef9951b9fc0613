import Base
import Commands
import Forms
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The defaults, ranges and limits of docs/reference/configuration.md and limits.md, and the counters that enforce them.
@Suite struct ReplicatedLimitTests {
    private let driver: LogDriver = LogDriver()
    private func text(_ count: Int) -> String { String(repeating: "x", count: count) }

    @Test func parametersHaveTheirDefaultsAndRanges() throws {
        let driver: LogDriver = LogDriver(version: .first)
        expectEqual(driver.machine.parameter("script-max-instructions"), "20000000")
        driver.tell(.clusterVersion, UInt64(ClusterVersion.newest.rawValue))
        let int32: Int = Int(Int32.max)
        let rows: [(name: String, initial: Int, range: ClosedRange<Int>)] = [
            ("pubsub-history-messages", 1000, 0...1_000_000), ("pubsub-history-bytes", 1_048_576, 0...67_108_864),
            ("pubsub-history-seconds", 300, 0...604_800), ("script-max-instructions", 2_000_000_000, 10_000...1_000_000_000_000),
            ("script-max-bytes", 268_435_456, 1_048_576...4_294_967_296), ("maxmemory-samples", 5, 0...int32),
            ("lfu-log-factor", 10, 0...int32),
            ("lfu-decay-time", 1, 0...int32),
        ]
        for (name, initial, range) in rows {
            expectEqual(driver.machine.parameter(name), "\(initial)")
            for value in [range.lowerBound - 1, range.lowerBound, range.upperBound, range.upperBound + 1] {
                expectEqual(driver.run("kv.set-parameter \(name) \(value)") == "+OK", range.contains(value), "\(name) \(value)")
            }
        }
        let words: KeyValuePairs<String, [String]> = [
            "protected-mode": ["no", "yes", "no", "yes"],
            "acl-pubsub-default": ["resetchannels", "allchannels", "resetchannels"],
            "pubsub-resume-by-name": ["yes", "no", "yes", "no"], "maxmemory": ["0", "1", "\(Int64.max)"],
            "maxmemory-policy": ["noeviction", "allkeys-random", "volatile-random", "volatile-ttl"],
            "sentinel-master-names": ["mymaster", "a b", "mymaster"], "volatile-channels": ["", "a* b", "", "c"],
        ]
        for (name, values) in words {
            expectEqual(driver.machine.parameter(name), values[0])
            for value in values.dropFirst() {
                #expect(
                    driver.run(["kv.set-parameter", name, value]) == "+OK" && driver.machine.parameter(name) == value,
                    "\(name) \(value)")
            }
        }
        try driver.reload()
        for (name, _, range) in rows { expectEqual(driver.machine.parameter(name), "\(range.upperBound)") }
        for (name, values) in words { expectEqual(driver.machine.parameter(name), values.last) }
        #expect(driver.machine.parameter("other") == nil && driver.run("kv.set-parameter memory-charged 1").hasPrefix("-"))
        #expect(driver.run("kv.set-parameter volatile-channels \(text(4097))").hasPrefix("-ERR"))
    }

    /// Reaching these limits takes too long for a unit test, so this compares them with the documented numbers.
    @Test func largeLimitsHaveTheirDocumentedValues() {
        let mebibyte: Int = 1_048_576
        let once: OnceLimits = driver.execution.indexes.onceReplies.limits
        expectEqual(
            [once.replies, once.bytes, once.seconds, UserOnceWindows.windowsMax], [100_000, 64 * mebibyte, 24 * 3600, 4])
        expectEqual([Execution.waitersMax, Execution.waiterBytesMax], [65_536, 64 * mebibyte])
        expectEqual([Execution.watchedKeysMax, Execution.watchedBytesMax], [65_536, 64 * mebibyte])
        expectEqual(
            [Execution.subscriptionsOfClientMax, Execution.subscriptionsMax, Execution.subscriptionBytesMax],
            [
                100_000, 1_000_000, 256 * mebibyte,
            ])
        expectEqual([HistoryLimits.allBytesMax, HistoryLimits.departuresMax], [64 * mebibyte, 65_536])
        expectEqual([ScriptCache.bytesMax, CommandBatch.argumentsMax], [64 * mebibyte, mebibyte])
    }

    @Test func argumentsAreAcceptedUpToTheirLimit() {
        func keys(_ count: Int) -> String { String(repeating: "k ", count: count) }
        expectEqual(driver.run("blpop \(keys(4097)) 0"), "-ERR a command may wait for 4096 keys at most, not for 4097")
        #expect(driver.run("blpop \(keys(4096)) 0", client: 2).isEmpty && driver.machine.blockingKeyCount == 1)
        let badID: String = "-ERR the id of KV.ONCE has 1 to 128 bytes; nothing was executed"
        driver.expect(
            """
            kv.once \(text(128)) incr n => :1
            kv.once \(text(129)) incr n => \(badID)
            kv.once "" incr n => \(badID)
            """, throughLog: true)
        let range: String = "-ERR value is out of range, value must between -2147483648 and 2147483647"
        driver.expect(
            """
            move n 2147483647 => -ERR DB index is out of range
            move n -2147483648 => -ERR DB index is out of range
            move n 2147483648 => \(range)
            move n -2147483649 => \(range)
            move n x => -ERR value is not an integer or out of range
            swapdb x 0 => -ERR invalid first DB index
            blpop q 1e400 => -ERR timeout is out of range
            blpop q -1e400 => -ERR timeout is negative
            blpop q -0.001 => -ERR timeout is negative
            blpop q 9223372036854775 => -ERR timeout is out of range
            """, throughLog: true)
        // A reply of exactly 1 MiB is stored. `$1048564`, and two line ends, are 12 bytes.
        driver.run("setrange long 1048563 x")
        for (id, isStored) in [("a", true), ("b", false)] {
            let command: [[UInt8]] = LogDriver.words("kv.once \(id) get long")
            driver.send(command)
            #expect(
                driver.send(command).hasPrefix(
                    isStored ? "$1048564" : "-ERR the command with this id was executed before; its reply had 1048577 bytes"))
            driver.run("append long x")
        }
    }

    /// A stored reply counts with its id and a header of 25 bytes.
    @Test(arguments: [ClusterVersion.third, .fourth]) func onceRepliesAreCountedToTheByte(version: ClusterVersion) throws {
        for (bytes, isKept) in [(3 * 30, true), (3 * 30 - 1, false)] {
            let driver: LogDriver = LogDriver(version: version)
            driver.execution.indexes.onceReplies.limits = OnceLimits(replies: 9, bytes: bytes, seconds: 10)
            driver.run("kv.once x incr other")
            driver.advance(milliseconds: 9999)
            expectEqual(driver.run("kv.once x incr other"), ":1")
            driver.advance(milliseconds: 1)
            driver.run("kv.once a incr n")
            if isKept { try driver.reload() }
            driver.execution.indexes.onceReplies.limits = OnceLimits(replies: 9, bytes: bytes, seconds: 10)
            driver.expect(
                """
                kv.once b incr n => :2
                kv.once c incr n => :3
                kv.once b incr n => :2
                kv.once a incr n => \(isKept ? ":1" : ":4")
                """, throughLog: true)
            driver.expect("kv.once x incr other => :2", throughLog: true)
        }
    }

    private func counters(_ machine: StateMachine) -> [Int] {
        let execution: Execution = machine.execution
        let (history, cache, topics) = (execution.pubSub.history, execution.scripting.cache, machine.topicCounts)
        let nodes: [Bool] = [NodeID(1), NodeID(2)].flatMap {
            [machine.hasWaiting($0), machine.hasSubscribers($0), machine.isAbsent($0)]
        }
        return nodes.map { $0 ? 1 : 0 } + [
            machine.waitingCommands, execution.waiters.byteCount, machine.blockingKeyCount, machine.unblockOnDeleteKeyCount,
            machine.blockedWithTimeoutCount(at: NodeID(1)), machine.watchedKeyCount, execution.indexes.watches.byteCount,
            execution.subscriptions.count, execution.subscriptions.byteCount, topics.channels, topics.patterns, topics.shards,
            history.messageCount, history.byteCount, history.emptyChannelCount, history.emptyChannelBytes,
            execution.indexes.namedSubscribers.departureCount, execution.indexes.onceReplies.sharedWindow.count,
            execution.indexes.onceReplies.sharedWindow.byteCount, cache.count, cache.byteCount, cache.loadedByteCount,
            cache.evaluatedCount,
            cache.libraryCount, cache.libraryByteCount,
        ]
    }

    /// A loaded state counts everything from scratch.
    @Test(arguments: [ClusterVersion.third, .newest]) func countersAgreeWithARecount(version: ClusterVersion) throws {
        let driver: LogDriver = LogDriver(version: version, "kv.set-parameter pubsub-history-messages 3 pubsub-history-seconds 2")
        let empty: [Int] = counters(driver.machine)
        #expect(empty.allSatisfy { $0 == 0 })
        let commands: [String] = [
            "blpop q# r 0", "brpop q# 1", "rpush q# a", "xgroup create x# g $ mkstream",
            "xreadgroup group g c block 0 streams x# >", "xadd x# * f v",
            "watch w# q#", "set w# 1", "unwatch", "subscribe c# d", "psubscribe c#*", "ssubscribe c#", "unsubscribe c#",
            "punsubscribe",
            "publish c# m#", "spublish c# m", "kv.once i# incr n", "eval return(#) 0", "script load return(#)", "script flush",
            "function load replace %!lua\tname=l#\nredis.register_function('f#',function()end)", "function delete l#",
        ]
        var (random, peaks) = (RandomGenerator(seed: UInt64(version.rawValue)), empty)
        for step in 0..<600 {
            let node: UInt64 = random.next() % 2 + 1
            let client: UInt64 = (node - 1) * 100 + 1 + random.next() % 4
            let suffix: String = ["1", "22", "333"][random.index(below: 3)]
            if random.chance(1, in: 8) || driver.machine.isWaiting(LogDriver.client(client)) && random.chance(1, in: 2) {
                driver.tell(.clientDisconnected, node: node, client, driver.machine.changes)
                driver.tell(.subscriberNamed, node: node, words: [Wire().u64(client).bytes, Array(suffix.utf8)])
            } else if !driver.machine.isWaiting(LogDriver.client(client)) {
                let command: String = commands[random.index(below: commands.count)]
                driver.run(command.map { $0 == "#" ? suffix : $0 == "%" ? "#" : String($0) }.joined(), client: client)
            }
            if random.chance(1, in: 10) { driver.advance(milliseconds: random.chance(1, in: 15) ? 90_000_000 : 700) }
            driver.execution.deliveries.removeAll()
            peaks = zip(peaks, counters(driver.machine)).map { max($0, $1) }
            if step % 20 == 19 {
                expectEqual(counters(driver.machine), counters(try driver.machine.readBack().machine), "step \(step)")
            }
        }
        expectEqual(
            peaks.count { $0 == 0 }, version == .third ? 2 : 4, "all but absent nodes and older KV.ONCE replies were counted")
    }

    @Test func blockedAndWatchedKeysAreCountedForInfo() {
        for command in ["xgroup create x g $ mkstream", "watch a b"] { driver.run(command) }
        let commands: [(UInt64, String)] = [
            (2, "blpop a b 0"), (3, "bzpopmin a 5"), (4, "xread block 9 streams y $"),
            (101, "xreadgroup noack count 1 group g c block 5 streams x >"),
            (5, "watch b c"), (102, "brpop a 0"),
        ]
        for (client, command) in commands { driver.run(command, client: client) }
        let machine: StateMachine = driver.machine
        expectEqual(
            [machine.waitingCommands, machine.blockingKeyCount, machine.unblockOnDeleteKeyCount, machine.watchedKeyCount],
            [
                5, 4, 1, 3,
            ])
        expectEqual([1, 2, 3].map { machine.blockedWithTimeoutCount(at: NodeID($0)) }, [2, 1, 0])
        #expect(
            machine.line(for: ByteView("a"), .list, in: 0) == [2, 102].map(LogDriver.client)
                && machine.line(for: ByteView("a"), .list, in: 1).isEmpty)
        driver.run("set c 1")
        expectEqual([1, 5, 6].map { driver.execution.watchedKeys(of: LogDriver.client($0)) }, [2, nil, 0])
    }

    // MARK: message history

    /// What a new subscriber is sent from an offset on, without the long messages' contents.
    private func replay(_ channel: String, from offset: Int) -> [String] {
        driver.takeDeliveries()
        driver.run("kv.subscribe \(channel) from \(offset)", client: 50)
        defer { driver.run("unsubscribe", client: 50) }
        return driver.takeDeliveries().map { String($0.dropFirst("to [50]: message ".count).prefix(16)) }
    }

    /// A message counts with its channel's name and a header of 30 bytes.
    @Test func aChannelKeepsMessagesUpToItsBytesAndAge() {
        driver.run("kv.set-parameter pubsub-history-bytes 64 pubsub-history-seconds 2")
        for message in ["1", "2"] { driver.run("publish c \(message)") }
        expectEqual(replay("c", from: 1), ["c 1", "c 2"])
        driver.run("publish c 33")
        expectEqual(replay("c", from: 1), ["__kv__:gap 3 c", "c 33"])
        for count in [63, 64] { driver.run("publish \(count % 10) \(text(count))") }
        #expect(replay("3", from: 1) == ["3 \(text(14))"] && replay("4", from: 1) == ["__kv__:gap 2 4"])
        for (milliseconds, expected) in [(Int64(2000), "c 33"), (1, "__kv__:gap 4 c")] {
            driver.advance(milliseconds: milliseconds)
            driver.run("publish other m")
            expectEqual(replay("c", from: 3), [expected])
        }
        expectEqual(driver.run("kv.subscribe new from 2"), "-ERR the next message of this channel has the offset 1")
        for name in ["messages", "bytes", "seconds"] {
            #expect(!LogDriver("kv.set-parameter pubsub-history-\(name) 0").machine.isHistoryEnabled)
            #expect(LogDriver("kv.set-parameter pubsub-history-\(name) 1").machine.isHistoryEnabled)
        }
    }

    /// A replayed message counts with its channel's name and 96 bytes.
    @Test func aReplayHasTheNewestEightMebibytes() {
        driver.run("kv.set-parameter pubsub-history-bytes 67108864")
        for (channel, extra) in [("a", 0), ("b", 1)] {
            driver.send(LogDriver.words("publish \(channel)") + [Wire().filled((8 << 20) - 2 * 97 - 1 + extra).bytes])
            driver.run("publish \(channel) m")
            driver.run("kv.subscribe \(channel) from 1", client: 2)
            expectEqual(driver.execution.deliveries.list.count, 2)
            if extra == 0 { #expect(driver.execution.deliveries.bytes.count > 8_000_000) }
            if extra == 1 { expectEqual(driver.takeDeliveries(), ["to [2]: message __kv__:gap 2 b", "to [2]: message b m"]) }
            driver.execution.deliveries.removeAll()
        }
    }

    /// The last offsets of channels without messages are kept for 16 MiB of names. Offsets never go back when one is forgotten.
    @Test func theOldestIdleChannelsAreForgotten() throws {
        func name(_ number: Int) -> String { "\(10_000 + number)\(text(4091))" }
        for number in 0..<4098 { Array(name(number).utf8).withView { _ = driver.execution.publish($0, .empty) } }
        driver.run("publish \(text(4097)) m")
        driver.advance(milliseconds: 300_001)
        for _ in 0..<129 { driver.run("publish c m") }
        expectEqual(driver.execution.pubSub.history.emptyChannelCount, 4096)
        let offsets: [Substring?] = (0..<4).map { driver.run("kv.subscribe \(name($0))", client: 2).split(separator: ":").last }
        #expect(
            offsets == ["3", "3", "2", "2"] && replay(name(0), from: 1) == ["__kv__:gap 3 100"]
                && replay(name(0), from: 0).isEmpty)
        expectEqual(driver.execution.systemValue(.history, driver.execution.sequenceKey(0))?.array, Wire().u64(2).bytes)
        expectEqual(driver.execution.system.count, 1 + 4096 + 129 + 4)
    }

    @Test(arguments: [(256, 3_599_999, true), (257, 0, false), (0, 0, false), (1, 3_600_000, false)] as [(Int, Int64, Bool)])
    func aSubscriberResumesWithinAnHourIfItsNameFits(nameBytes: Int, absence: Int64, resumes: Bool) {
        func subscribe(_ client: UInt64) {
            driver.tell(.subscriberNamed, words: [Wire().u64(client).bytes, Wire().filled(nameBytes).bytes])
            driver.run("ssubscribe c", client: client)
        }
        subscribe(2)
        driver.tell(.clientDisconnected, 2, .max)
        driver.advance(milliseconds: absence)
        driver.run("spublish c m")
        subscribe(3)
        expectEqual(driver.takeDeliveries(), resumes ? ["to [3]: smessage c m"] : [])
    }

    @Test func turningOffResumeByNameForgetsPositions() {
        func subscribe(_ client: UInt64) {
            driver.tell(.subscriberNamed, words: [Wire().u64(client).bytes, [0x6E]])
            driver.run("subscribe c", client: client)
        }
        subscribe(2)
        driver.tell(.clientDisconnected, 2, .max)
        for command in ["publish c m", "kv.set-parameter pubsub-resume-by-name no", "kv.set-parameter pubsub-resume-by-name yes"]
        { driver.run(command) }
        subscribe(3)
        #expect(driver.takeDeliveries().isEmpty && driver.execution.indexes.namedSubscribers.departureCount == 0)
    }
}
