import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Every internal command has its effect if it is well-formed, and none otherwise.
@Suite struct InternalCommandTests {
    private func number(_ value: UInt64) -> [UInt8] { Wire().u64(value).bytes }

    /// A state in which every command of `examples` changes something.
    private func prepared(_ version: ClusterVersion) -> LogDriver {
        let driver: LogDriver = LogDriver(version: version, "set k v", "kv.set-parameter notify-keyspace-events Em")
        driver.run("kv.set-parameter maxmemory 100000000 maxmemory-policy allkeys-lru")
        for node in [UInt64(1), 2] { driver.tell(.subscriberNamed, node: node, words: [number(node * 100 - 98), [0x6E]]) }
        for (client, command) in [(UInt64(2), "psubscribe _*"), (102, "subscribe c"), (3, "watch w"), (103, "blpop q 0")] {
            driver.run(command, client: client)
        }
        driver.takeDeliveries()
        return driver
    }

    /// Everything that a node can observe after applying one internal command.
    private func outcome(_ words: [[UInt8]], _ version: ClusterVersion) -> String {
        let driver: LogDriver = prepared(version)
        driver.send(words, kind: .internalCommand)
        return "\(driver.machine.digest()) \(driver.takeDeliveries()) \(driver.execution.deliveries.trackingNodes)"
    }

    private var examples: [(command: InternalCommand, words: [[UInt8]], since: ClusterVersion, otherCounts: [Int])] {
        let driver: LogDriver = prepared(.newest)
        let victim: Wire = Wire().byte(0).u64(hash(ByteView("k"), seed: driver.machine.seed), 1)
        let budget: [UInt64] = [1, 100_000_000, 1, 5, 6, 7, 1, 8, 9]
        return [
            (.clientDisconnected, [number(3)], .first, [2]), (.clientDisconnected, [number(2), number(1)], .first, [1]),
            (.claimDelivery, [number(1), number(2)], .first, []), (.nodeAbsent, [2, 1, 3, 0].map(number), .first, []),
            (.unwatched, [number(3)], .first, []), (.hasTrackingClients, [number(1)], .first, []),
            (.contactLost, [2, 1, 1].map(number), .first, []), (.subscribersCaughtUp, [number(99)], .first, []),
            (.subscriberNamed, [number(4), [0x6E]], .first, []), (.keysMissed, [[15], [0x6B]], .first, [3]),
            (.nodeRemoved, [number(2)], .second, []), (.cacheScript, [Array("return 1".utf8)], .third, []),
            (.readTime, [number(1 << 61)], .fourth, []), (.memoryBudget, budget.map(number), .fourth, []),
            (.evict, [number(1), victim.bytes], .fourth, []),
        ]
    }

    @Test func aMalformedCommandOrOneOfALaterVersionIsIgnored() {
        let versions: [ClusterVersion] = [.first, .second, .third, .fourth]
        let ignored: [String] = versions.map { outcome([[255]], $0) }
        for (command, words, since, otherCounts) in examples {
            let (code, index): ([[UInt8]], Int) = ([[command.rawValue]], Int(since.rawValue) - 1)
            #expect(outcome(code + words, since) != ignored[index], "\(command)")
            if index > 0 {
                expectEqual(outcome(code + words, versions[index - 1]), ignored[index - 1], "\(command) before its version")
            }
            var malformed: [[[UInt8]]] = [[[command.rawValue, 0]] + words, code]
            for variant in [Array(words.dropLast()), words + [number(1)]] where !otherCounts.contains(variant.count) {
                malformed.append(code + variant)
            }
            if command != .cacheScript {
                malformed += [words[0] + [0], words[0].dropLast()].map { code + [$0] + words.dropFirst() }
            }
            if command == .keysMissed { malformed.append(code + [[16], [0x6B]]) }
            if command == .evict { malformed.append(code + [words[0], words[1] + [0]]) }
            if command == .evict || command == .memoryBudget { malformed.append(code + [number(2)] + words.dropFirst()) }
            if command == .cacheScript { malformed.append(code + [Array("return (".utf8)]) }
            if command == .contactLost || command == .nodeAbsent {
                malformed.append(code + [words[0], number(2)] + words.dropFirst(2))
            }
            for variant in malformed { expectEqual(outcome(variant, since), ignored[index], "\(variant)") }
        }
    }

    @Test func missedKeysArePublishedInTheirDatabase() {
        let driver: LogDriver = prepared(.newest)
        driver.tell(.keysMissed, words: [[3], [0x61], [0x62]])
        expectEqual(driver.takeDeliveries(), ["a", "b"].map { "to [2]: pmessage _* __keyevent@3__:keymiss \($0)" })
    }

    @Test func onlyANewClusterStartsInProtectedMode() {
        let rows: [(from: ClusterVersion, numbers: [UInt64], to: ClusterVersion, isProtected: Bool)] = [
            (.first, [3], .third, false), (.first, [3, 1], .third, true), (.second, [4, 1], .fourth, true),
            (.first, [3, 0], .third, false),
            (.first, [3, 2], .third, false), (.first, [2, 1], .second, false), (.third, [4, 1], .third, false),
            (.third, [2], .third, false),
            (.first, [], .first, false), (.first, [3, 1, 1], .first, false),
        ]
        for (from, numbers, to, isProtected) in rows {
            let driver: LogDriver = LogDriver(version: from)
            expectEqual(driver.machine.isBlank, from == .first)
            driver.tell(.clusterVersion, words: numbers.map(number))
            #expect(
                driver.machine.clusterVersion == to && driver.machine.accessParameters.isProtected == isProtected, "\(numbers)")
        }
        #expect(!LogDriver(version: .first, "set a 1").machine.isBlank)
    }

    @Test func aNodeHasTrackingClientsUntilItSaysOtherwiseOrRestarts() {
        let driver: LogDriver = LogDriver()
        for node in [UInt64(2), 3, 4, 2] { driver.tell(.hasTrackingClients, node: node, 1) }
        driver.tell(.hasTrackingClients, node: 3, 0)
        driver.incarnations[4] = 2
        driver.run("get a", client: 301)
        expectEqual(driver.execution.deliveries.trackingNodes, [NodeID(2)])
    }

    @Test(arguments: ["watch k", "subscribe c", "blpop q 0", "blpop full 0"])
    func theClientsOfANodeEndWithItsIncarnation(command: String) {
        let endings: [(LogDriver) -> Void] = [
            { $0.tell(.incarnationEnds, node: 2) }, { $0.tell(.nodeRemoved, 2) }, { $0.tell(.clientDisconnected, node: 2, 101) },
        ]
        for end in endings {
            let driver: LogDriver = LogDriver("rpush full a b c")
            func nodes() -> [UInt32] { [1, 2, 3].filter { driver.machine.hasClients(of: NodeID($0), before: Incarnation(2)) } }
            for client in [UInt64(1), 101, 201] { driver.run(command, client: client) }
            expectEqual(nodes(), [1, 2, 3])
            end(driver)
            expectEqual(nodes(), [1, 3])
            driver.machine.resetSessions()
            #expect(nodes().isEmpty && driver.machine.sessionCount == 0 && driver.execution.system.count == 0)
        }
    }

    @Test func onlyItsOwnClientConfirmsOrClaimsADelivery() {
        let driver: LogDriver = LogDriver("rpush q a")
        driver.run("blpop q 0", client: 2)
        let delivery: UInt64 = driver.machine.pendingDelivery
        driver.tell(.deliveriesConfirmed, node: 2, delivery)
        for (client, node) in [(UInt64(2), UInt64(1)), (3, 1), (2, 2)] {
            driver.tell(.claimDelivery, node: node, delivery, client)
        }
        expectEqual(driver.takeDeliveries(), ["claim of 2: true", "claim of 3: false"])
        expectEqual([1, 2, 3].map { driver.machine.hasPendingDelivery(to: LogDriver.client($0)) }, [false, true, false])
        driver.tell(.deliveriesConfirmed, 999, delivery)
        #expect(!driver.machine.hasPendingDeliveries(NodeID(1)))
    }
}
