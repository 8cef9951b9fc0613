import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// State that only the local node reads: queued reports, the read clock and items that are decoded ahead.
@Suite struct LocalReportTests: ComponentSuite {
    private let deliveries: Deliveries = Deliveries()
    private let command: Command = CommandTable.standard.commands[0]

    private func report(by client: UInt64) -> Int {
        let client: ClientReference = LogDriver.client(client)
        deliveries.log(level: 0, .empty, by: client.owner)
        deliveries.counted(command, .failed, by: client.owner)
        deliveries.caught(errorCode: .empty, by: client.owner)
        deliveries.send(to: client) { $0.ok() }
        deliveries.bounce(StateMachine.Item(owner: client.owner, incarnation: client.incarnation)) { _ in }
        deliveries.foundExpired(.empty)
        deliveries.audit(by: client) { _ in }
        for _ in 0..<2 { deliveries.accessChanged() }
        for _ in 0..<1025 { deliveries.denied(Denial(.key, .empty, user: []), command, .lua, to: 1) }
        defer { deliveries.removeAll() }
        return deliveries.list.count
    }

    @Test func reportsAreQueuedOnlyForARunningNode() {
        expectEqual([report(by: 1), deliveries.nodesToNotify.count], [0, 0])
        deliveries.localIncarnation = (NodeID(1), Incarnation(1))
        expectEqual([report(by: 1), report(by: 101), deliveries.nodesToNotify.count], [1031, 1026, 1])
        expectEqual([deliveries.bytes.count, deliveries.connections.count, deliveries.denials.count], [0, 0, 0])
    }

    @Test func theLimitsAreTheSameBeforeAndAfterADrain() {
        deliveries.localIncarnation = (NodeID(1), Incarnation(1))
        for excess in [0, 1, 0] {
            for _ in 0..<1002 {
                deliveries.log(level: 0, .empty, by: nil)
                deliveries.audit(by: LogDriver.client(1)) { _ in }
            }
            let code: ByteBuffer = ByteBuffer()
            code.append(zeros: 16_777_216 - 2 * MemoryLayout<Deliveries.Delivery>.stride + excess)
            deliveries.caught(errorCode: code.view, by: nil)
            deliveries.counted(command, .failed, by: nil)
            expectEqual(deliveries.list.count, 2004 - excess)
            deliveries.removeAll()
        }
        for _ in 0..<3 {
            deliveries.reply(to: LogDriver.client(1), version: .two, readBytesMax: 5) {
                $0.ok()
                return 0
            }
        }
        expectEqual(deliveries.bytes.view.text.hasPrefix("+OK\r\n+OK\r\n-OOM"), true)
    }

    @Test func theReadClockSurvivesTheReplacementOfTheState() {
        var (old, new) = (CommandClock(), CommandClock())
        expectEqual([old.hasUnannouncedRead, old.raise(to: 1 << 62)], [false, false])
        expectEqual([0, 7, 7].map { old.time(from: $0, isRead: true, isInScript: false) }, [0, 7, 8])
        new.continueReads(of: old)
        expectEqual([new.hasUnannouncedRead, new.announceReads() == 9, new.hasUnannouncedRead], [true, true, false])
        expectEqual([new.raise(to: 9), new.raise(to: 3)], [true, true])
        expectEqual([8, 9].map { new.serializedValue(at: WallTime(microseconds: $0)) }, [9, nil])
    }

    @Test func theDigestCacheHoldsAKeyUntilItOrItsGroupsChange() throws {
        let driver: LogDriver = LogDriver("xadd k 1-0 f v")
        let (cache, entry) = (DigestCache(driver.machine), try #require(driver.machine.entry(of: ByteView("k"), 0)))
        for (command, isKept) in [("xlen k", true), ("xgroup create k g 0", false), ("xadd k 2-0 f v", false)] {
            expectEqual(cache.digest(), driver.machine.digest())
            driver.run(command)
            expectEqual(cache[entry] != nil, isKept, "\(command)")
        }
    }

    @Test func aNewStateHasItsDocumentedDefaults() {
        let (driver, state) = (LogDriver(), ImportState())
        expectEqual([state.generation, state.importer, state.batch, driver.machine.time.microseconds], [0, 0, 0, 0])
        expectEqual(MemoryBudget().grant, [1 << 60, 1 << 60, 1 << 60, 0, 0, 0])
        expectEqual(driver.machine.serializedParameters.count, 12, "the collection limits and the cluster version")
        for (name, initial, low, high) in [("read-lease-ms", "100", 0, 200), ("read-max-staleness-ms", "1000", 1, 3_600_000)] {
            expectEqual(driver.machine.parameter(name), initial)
            let values: [Int] = [low - 1, low, high, high + 1]
            expectEqual(values.filter { driver.run("kv.set-parameter \(name) \($0)") == "+OK" }, [low, high])
        }
        for parameter in ClusterParameter.all where !parameter.words.isEmpty {
            expectEqual(parameter.range, 0...Int64(parameter.words.count - 1), "\(parameter.name)")
        }
        for (name, initial) in [("volatile-channels", ""), ("sentinel-master-names", "mymaster")] {
            for value in ["other", initial] { driver.run(["kv.set-parameter", name, value]) }
            expectEqual(driver.execution.system.count, 0, "\(name)")
        }
        // The bits of `notify-keyspace-events` in a state file.
        expectEqual(
            "KEg$lshzxetmdnSTIV".map { viewing(String($0)) { KeyspaceEventKinds($0)?.rawValue ?? 0 } }, (0..<18).map { 1 << $0 })
    }
}
