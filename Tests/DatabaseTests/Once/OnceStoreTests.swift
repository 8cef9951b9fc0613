import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Stored KV.ONCE replies that move between shards, and the windows that bound them before cluster version 7.
@Suite struct OnceStoreTests: ComponentSuite {
    private let driver: LogDriver = LogDriver(version: .sixth, "set k v")
    private var execution: Execution { driver.execution }

    /// Offers the reply `:number` from another shard, and returns the number that is then stored.
    @discardableResult private func adopt(
        _ kind: SystemKeyKind, _ id: String, _ number: String, ttl: Int64?, hasSlot: Bool = true
    ) -> String? {
        let value: Wire = Wire().u64(1, 2, 999).byte(hasSlot ? 0x86 : 6).raw(":\(number)\r\n").raw(hasSlot ? [7, 1] : [])
        let shipped = DetachedValue(
            content: .string(value.bytes, isRaw: false), expiryTime: ttl.map { $0 + execution.nowMilliseconds })
        Wire().byte(kind.rawValue).filled(8).raw(id).bytes.withView {
            execution.indexes.onceReplies.adopt($0, shipped, execution)
        }
        return stored(kind, id)?.bytes.slice(26, 1).text
    }
    private func stored(_ kind: SystemKeyKind, _ id: String) -> StoredKey? {
        viewing(filler(8) + id) { execution.systemEntry(kind, $0) }
    }

    @Test(arguments: [false, true]) func theNewerOfTwoRepliesStays(isShared: Bool) throws {
        let kind: SystemKeyKind = isShared ? .onceReply : .userOnceReply
        execution.indexes.onceReplies.limits.replies = 1
        func travels() throws -> [Bool] {
            let entry: StoredKey = try #require(stored(kind, "a"))
            return [0..<263, 263..<264].map { OnceReplyStore.travels(entry, with: SlotSet([$0]), driver.machine.execution) }
        }
        expectEqual(
            [adopt(kind, "a", "1", ttl: nil), adopt(kind, "a", "1\r\n?", ttl: 9), adopt(.script, "a", "1", ttl: 9)],
            [nil, nil, nil])
        expectEqual(
            [adopt(kind, "a", "1", ttl: 9), adopt(kind, "a", "2", ttl: 8), adopt(kind, "a", "3", ttl: 9)], ["1", "1", "3"])
        expectEqual(try travels(), [false, true])
        expectEqual([9, 10].map { adopt(kind, "a", "4", ttl: $0, hasSlot: false) }, ["3", "4"])
        expectEqual(try travels(), [true, true])
        expectEqual(stored(kind, "a")?.bytes.integer(at: 16, as: UInt64.self), execution.changes)
        expectEqual(execution.indexes.onceReplies.sharedWindow.count, isShared ? 1 : 0)
        expectEqual(
            driver.machine.entry(of: ByteView("k"), 0).map {
                OnceReplyStore.travels($0, with: SlotSet([0..<9]), driver.machine.execution)
            }, false)
        try driver.reload()
    }

    @Test(arguments: [Int64(8), 9]) func anAdoptedReplyEvictsNoNewerOne(ttl: Int64) {
        execution.indexes.onceReplies.limits.replies = 1
        adopt(.userOnceReply, "a", "1", ttl: 9)
        expectEqual(adopt(.userOnceReply, "b", "2", ttl: ttl), ttl == 9 ? "2" : nil)
        expectEqual(execution.system.count, 1)
    }

    @Test func aLocalReplyEvictsTheOldestWhateverItsExpiryTime() {
        driver.run("kv.once a incr n")
        execution.indexes.onceReplies.limits = OnceLimits(replies: 1, bytes: 999, seconds: 1)
        driver.expect(
            """
            kv.once b incr n => :2
            kv.once b incr n => :2
            kv.once a incr n => :3
            """, throughLog: true)
    }

    @Test func theLargestUserPaysOnceFourWindowsAreFull() {
        var windows: UserOnceWindows = UserOnceWindows()
        func entry(_ user: UInt64, bytes: Int) -> StoredKey {
            Wire().u64(user).byte(1).bytes.withView { key in
                Wire().u64(0, 0, 9 - user).filled(100 * bytes - 25).bytes.withView {
                    execution.setSystemKey(.userOnceReply, key, $0)
                }
                return execution.systemEntry(.userOnceReply, key)!
            }
        }
        func add(_ user: UInt64, bytes: Int, replies: Int = 9) -> UInt64? {
            windows.add(entry(user, bytes: bytes), in: execution.system)
            return windows.user(over: OnceLimits(replies: replies, bytes: 1000), after: user)
        }
        expectEqual(
            [add(1, bytes: 10), add(3, bytes: 10), add(2, bytes: 10), add(4, bytes: 9), add(5, bytes: 1)].compactMap { $0 }, [])
        expectEqual(add(6, bytes: 1), 3)
        windows.remove(entry(3, bytes: 10), in: execution.system)
        expectEqual(add(0, bytes: 9, replies: 1), 6)
        expectEqual(add(7, bytes: 1), 2)
    }

    @Test func onlyAMemoryErrorWithoutChangesLeavesTheIDUnused() {
        var capture: OnceCapture = OnceCapture()
        for (isRefused, reply, changes, expected) in [
            (true, "-", 7, true), (false, "-", 7, false), (true, "", 7, false), (true, "+", 7, false), (true, "-", 8, false),
        ] {
            let writer: ReplyWriter = capture.restart(.two, at: .newest)
            capture.begin(OnceID(id: [1], digest: Digest(), user: 0), changes: 5, replyBytesMax: 999)
            capture.noteScriptCached(changes: 2)
            if isRefused { capture.noteMemoryRefusal() }
            if reply == "-" { writer.error("OOM") } else if reply == "+" { writer.ok() }
            expectEqual([capture.end(), capture.wasRefusedWithoutEffect(changes: UInt64(changes))], [false, expected])
        }
    }

    @Test func anAbortedTransactionsIDIsFreeForNewWatchesOrCommands() {
        for id in ["a", "b"] { expectEqual(driver.exec("incr n", watches: true, once: id), "*-1") }
        expectEqual([driver.exec("incr n", once: "a"), driver.exec("incr m", once: "b")], ["*-1", "*1|:1"])
        for _ in 0..<2 {
            driver.run("watch w")
            expectEqual(driver.exec("incr n", watches: true, once: "a"), "*1|:1")
            expectEqual(driver.machine.watchedKeyCount, 0)
        }
        driver.database = 1
        expectEqual(driver.exec("incr n", once: "a").hasPrefix("-ERR this id was given to another command"), true)
    }
}
