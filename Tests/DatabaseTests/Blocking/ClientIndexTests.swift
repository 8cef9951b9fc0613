import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// The indexes of blocked and watching clients do no needless work and keep nothing after their clients.
@Suite struct ClientIndexTests: ComponentSuite {
    private let driver: LogDriver = LogDriver("set k v")
    private var execution: Execution { driver.execution }

    private func waiter(_ number: UInt64, database: Int = 0, user: UInt64 = 0, bytes: Int = 0) -> Waiter {
        let head: WaiterHeader = WaiterHeader(
            client: LogDriver.client(number), item: 1, database: database, version: .two, type: .list, unblocksOnDelete: false,
            keys: 1..<2, once: OnceID(id: [1], digest: Digest(low: number), user: user))
        return Waiter(head, group: nil, sequence: number, expiryTime: nil, byteCount: bytes)
    }

    @Test func aChangedKeyIsQueuedOnceAndOnlyForPresentNodes() {
        let (index, key) = (WaiterIndex(seed: 1), ByteView("q"))
        let waiters: [Waiter] = [waiter(1), waiter(101, database: 1, user: 5), waiter(102, database: 2)]
        func ready() -> [Int] { (0..<9).compactMap { _ in index.takeReady()?.database } }
        for _ in 0..<2 { index.park(NodeID(2)) }
        for waiter in waiters { index.add(waiter, keys: [key, key]) }
        expectEqual([waiters[0].lines.count, index.keyCount, index.absent.count], [1, 1, 1])
        for database in [0, 1, 0] { index.changed(key, database, at: .newest) }
        expectEqual(ready(), [0])
        index.unpark(NodeID(2))
        expectEqual(ready(), [1, 2])
        index.unpark(NodeID(2))
        index.changedAll(2)
        expectEqual(ready(), [2])
        expectEqual(
            [nil, 0, 5, 6].map { index.waiting(with: [1], user: $0).map(\.sequence) }, [[1, 101, 102], [1, 102], [101], []])
        index.remove(waiters[0])
        expectEqual([nil, 0, 6].map { index.blockedCommandDigest(with: [1], user: $0)?.low }, [101, 102, nil])
    }

    @Test func keyChangesAreNotObservedAfterTheLastClient() {
        let rows: [(String, () -> Void)] = [
            ("blpop q 1", { driver.advance(milliseconds: 1000) }), ("blpop q 0", { driver.tell(.clientDisconnected, 2) }),
            ("blpop q 0", { driver.tell(.incarnationEnds) }), ("blpop q 0", { driver.run("rpush q a") }),
            ("watch w", { driver.tell(.unwatched, 2) }),
        ]
        for (command, end) in rows {
            driver.run(command, client: 2)
            expectEqual(execution.isObserved, true)
            end()
            expectEqual(execution.isObserved, false, "\(command)")
        }
        let all: [Observers] = [.waiters, .watches, .caches, .audit, .moves, .groups]
        expectEqual(all.map { one in all.count { !$0.isDisjoint(with: one) } }, [1, 1, 1, 1, 1, 1])
    }

    @Test func servingAndUndoingRestoreTheCurrentItem() {
        driver.database = 3
        for client in [UInt64(2), 3] { driver.run("blpop q 0", client: client) }
        driver.database = 0
        for command in ["rpush q a", "move q 3"] { driver.run(command) }
        func context() -> [UInt64] { [execution.item.connection, UInt64(execution.database), driver.machine.pendingDelivery] }
        expectEqual(context() + [execution.local.statistics.waitersTried], [1, 0, 0, 1])
        execution.undoDeliveries(execution.indexes.pendingDeliveries.newestFirst())
        expectEqual(context() + [UInt64(driver.machine.keyCount(3))], [1, 0, 0, 1])
    }

    @Test(arguments: [0, 1]) func blockedCommandsMayTake64Mebibytes(excess: Int) {
        // BLPOP q 0 is stored with a header of 34 bytes and 11 bytes of arguments.
        execution.waiters.add(waiter(99, bytes: 67_108_864 - 45 + excess), keys: [])
        expectEqual(driver.run("blpop q 0").hasPrefix("-ERR the commands that wait for data"), excess == 1)
    }

    @Test func aPopIsUndoneOnlyIfTheAbsentNodeCannotHaveAppliedIt() {
        driver.run("rpush q a")
        driver.run("blpop q 0", client: 101)
        let index: UInt64 = driver.machine.appliedIndex.rawValue
        execution.confirmDelivery(driver.machine.pendingDelivery, by: NodeID(2), Incarnation(2))
        for (entry, length) in [(index, ":0"), (index - 1, ":1")] {
            driver.tell(.nodeAbsent, 2, 1, 1, entry)
            expectEqual(driver.run("llen q"), length)
        }
    }

    @Test func aFlushRewritesEachPendingDeliveryOnce() {
        for command in ["rpush q a", "blpop q 0"] { driver.run(command) }
        for (command, changes) in [("swapdb 1 2", 1), ("swapdb 1 0", 2), ("flushdb", 0), ("flushall", 2), ("flushall", 0)] {
            let before: UInt64 = execution.changes
            driver.run(command)
            expectEqual(Int(execution.changes - before), changes, "\(command)")
        }
    }

    @Test func aPopOfAnotherShardIsUndoneOnlyIfItIsValid() {
        let rows: [(Wire, String)] = [
            (Wire().byte(0, 1).words("set q a"), ":0"), (Wire().byte(16, 1).words("rpush q a"), ":0"),
            (Wire().byte(0, 2).words("zadd z nx 1 a").words("rpush q a"), ":1"),
            (Wire().byte(0, 2).words("zadd z nx 1 a").words("rpush q a"), ":1"),
            (Wire().byte(0, 3).words("rpush q a").words("zadd z nx 1 a").words("rpush q a"), ":2"),
        ]
        for (value, length) in rows {
            value.bytes.withView { execution.requeue($0, for: LogDriver.client(2)) }
            expectEqual(driver.run("llen q"), length)
            expectEqual([execution.system.count == 0, execution.indexes.pendingDeliveries.isEmpty], [true, true])
        }
    }

    @Test(arguments: ["get w", "watch w"]) func aWatchIsBrokenOnce(command: String) throws {
        let client: ClientReference = LogDriver.client(1)
        driver.run(command)
        expectEqual(execution.hasIntactWatches(client), command == "watch w")
        execution.breakWatch(of: client)
        expectEqual([execution.hasIntactWatches(client), execution.isObserved], [false, true])
        execution.settle()
        let changes: UInt64 = execution.changes
        execution.breakWatch(of: client)
        expectEqual(driver.run("watch other"), "+OK")
        expectEqual(execution.changes, changes)
        try driver.reload()
        expectEqual([driver.exec("get w"), driver.exec("get w")], ["*-1", "*1|$-1"])
    }

    @Test func aRefusedWatchAbortsTheTransaction() {
        let name: [UInt8] = Array(filler(1 << 20).utf8)
        for index in 0..<64 {
            let key = WatchTable.Key(database: 0, name: index == 0 ? name.dropLast(2) : name, wasAlive: false, fields: -1)
            execution.indexes.watches.add(key, of: LogDriver.client(9))
        }
        expectEqual(["watch a b", "watch c"].map { driver.run($0).prefix(14) }, ["+OK", "-ERR the names"])
        expectEqual(driver.exec("get a"), "*-1")
    }
}
