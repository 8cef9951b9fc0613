import Base
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Numbers and bytes that state files and logs depend on.
@Suite struct StoredSystemKeyTests {
    private let driver: LogDriver = LogDriver()

    @Test func kindsKeepTheirNumbers() {
        let kinds: [SystemKeyKind] = [
            .waiter, .pendingDelivery, .watch, .subscription, .history, .onceReply, .script, .absentNode, .subscriberName,
            .departure, .deliveryProgress, .volatileChannels, .sentinelNames, .userOnceReply, .importState,
        ]
        expectEqual(kinds.map(\.rawValue), Array(1...13) + [17, 20])
    }

    @Test func internalCommandsKeepTheirNumbers() {
        let commands: [InternalCommand] = [
            .clientDisconnected, .nodeAbsent, .nodeReturned, .incarnationEnds, .unwatched, .keysMissed, .subscriberNamed,
            .contactLost, .subscribersCaughtUp, .cacheScript, .extendScriptQuota, .killScript, .nodeRemoved,
        ]
        expectEqual(commands.map(\.rawValue), [1, 18, 19, 20, 32, 48, 64, 65, 66, 79, 80, 81, 97])
    }

    @Test func anImportStoresItsGenerationImporterBatchAndPosition() {
        let driver: LogDriver = LogDriver(version: .fifth)
        for command in ["kv.import begin 1 0", "kv.import begin 7 1", "kv.import apply 7 1 here \"\""] { driver.run(command) }
        expectEqual(driver.execution.systemValue(.importState, .empty)?.array, Wire().byte(1, 1).u64(2, 7, 1).raw("here").bytes)
    }

    @Test func sinceVersion6AnImportAlsoStoresWhenItBeganAndWhenItsLastBatchCame() {
        driver.run("kv.import begin 7 0")
        let start: Int64 = driver.execution.nowMilliseconds
        driver.now.microseconds += 5_000_000
        driver.run("kv.import apply 7 1 here \"\"")
        let last: Int64 = driver.execution.nowMilliseconds
        let expected: Wire = Wire().byte(2, 1).u64(1, 7, 1, UInt64(start), UInt64(last)).raw("here")
        expectEqual(driver.execution.systemValue(.importState, .empty)?.array, expected.bytes)
        let state: ImportState = driver.execution.importState
        #expect(last > start && state.hasImporter(at: last + 29_999) && !state.hasImporter(at: last + 30_000))
        driver.run("kv.import end")
        expectEqual([driver.execution.importState.startTime, driver.execution.importState.lastBatchTime], [0, 0])
    }

    /// The high bit of the form says that two bytes with the slot follow the reply.
    @Test(arguments: [(UInt8(0x85), "ab", true), (0x82, ":1\r\n:2\r\nab", true), (0x85, "a", false)])
    func aStoredReplyMayEndWithItsSlot(form: UInt8, rest: String, isValid: Bool) {
        Wire().u64(1, 2, 1).byte(form).raw(rest).bytes.withView {
            driver.execution.setSystemKey(.userOnceReply, ByteView("12345678id"), $0, expiryTime: 1 << 42)
        }
        expectEqual((try? driver.reload()) != nil, isValid)
    }

    @Test func aCompactIDHasTwoDigestsItsExpiryTimeAndItsSlot() throws {
        driver.run("kv.set-parameter once-max-replies 1")
        driver.run("kv.once a incr n")
        var (name, expected): (Wire, Wire) = (Wire(), Wire())
        driver.execution.forEachSystemKey(.userOnceReply) { key, value, expiryTime in
            let id: Digest = Digest(key, seed: driver.machine.seed)
            name = Wire().byte(18).raw(key.slice(0, 8).array).u64(.max)
            expected = Wire().u64(id.high).raw(value.slice(4, 4).array).u32(UInt32(truncatingIfNeeded: id.low))
                .u64(UInt64(expiryTime ?? 0) << 16 | 0x7FFE)
        }
        driver.run("kv.once b incr n")
        expectEqual(name.bytes.withView { driver.execution.system.find($0)?.bytes.array }, expected.bytes)
        expectEqual(SystemKeyKind.onceLoss.rawValue, 19)
    }

    @Test func onlyAWellFormedUseOfAScriptChangesTheState() {
        for number in 1...2 { driver.run(["eval", "return \(number)", "0"]) }
        let hash: [UInt8] = Array("e0e1f9fabfc9d4800c877a703b823ac0578ff8db".utf8)
        let commands: [[[UInt8]]] = [[[82]], [[82], hash, hash], [[82], hash + [0x30]], [[82, 0], hash], [[82], hash]]
        let changes: [Bool] = commands.map { words in
            let before: UInt64 = driver.machine.changes
            driver.send(words, kind: .internalCommand)
            return driver.machine.changes > before
        }
        expectEqual(changes, [false, false, false, false, true])
    }
}
