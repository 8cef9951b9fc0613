import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// KV.ONCE ids and their window belong to one user.
@Suite struct UserOnceTests {
    private let clients: LogDriver = LogDriver(version: .third)
    private let taken: String = "-ERR this id was given to another command, which was executed; this one was not"

    init() {
        for name in ["a", "b", "c", "d", "e", "f"] { clients.run("ACL SETUSER \(name) on nopass ~* +@all") }
    }

    private func upgrade() { clients.tell(.clusterVersion, 4) }

    @discardableResult
    private func run(as name: String, _ command: String, _ connection: UInt64 = 1) throws -> String {
        clients.user = try #require(clients.machine.users[name: Array(name.utf8)]).id
        return clients.run(command, client: connection)
    }

    private var replyCount: Int {
        var count = 0
        clients.machine.execution.forEachSystemKey(.userOnceReply) { _, _, _ in count += 1 }
        return count
    }

    @Test func twoUsersMayUseTheSameID() throws {
        upgrade()
        for _ in 0..<2 {
            try expectEqual(run(as: "a", "KV.ONCE id INCR n"), ":1")
            try expectEqual(run(as: "b", "KV.ONCE id INCR n"), ":2")
            expectEqual(clients.exec(["INCR n"], once: "t"), "*1|:3")
            try expectEqual(run(as: "default", "KV.ONCE id INCR n"), ":4")
            expectEqual(clients.exec(["INCR n"], once: "t"), "*1|:5")
            try expectEqual(run(as: "a", "KV.ONCE id DECR n"), taken)
            try clients.reload()
        }
        clients.pass(milliseconds: 86_400_001)
        try expectEqual(run(as: "a", "KV.ONCE id INCR n"), ":6")
    }

    @Test func blockedCommandsOfTwoUsersGetTheirOwnReplies() throws {
        upgrade()
        try expectEqual(run(as: "a", "KV.ONCE id BLPOP q 0", 1), "")
        try expectEqual(run(as: "b", "KV.ONCE id BLPOP q 0", 2), "")
        try expectEqual(run(as: "c", "KV.ONCE id BLPOP q 1", 3), "")
        #expect(
            try run(as: "a", "KV.ONCE id BLPOP other 0", 4).hasPrefix("-ERR this id was given to another command, which waits"))
        try clients.reload()
        clients.pass(milliseconds: 2000)
        try run(as: "d", "PING", 5)
        try run(as: "d", "RPUSH q x y z", 5)
        try expectEqual(run(as: "a", "KV.ONCE id BLPOP q 0"), "*2|$1|q|$1|x")
        try expectEqual(run(as: "b", "KV.ONCE id BLPOP q 0"), "*2|$1|q|$1|y")
        try expectEqual(run(as: "c", "KV.ONCE id BLPOP q 1"), "*-1")
    }

    @Test(arguments: [OnceLimits(replies: 3), OnceLimits(bytes: 100)])
    func userEvictsOnlyItsOwnReplies(_ limits: OnceLimits) throws {
        upgrade()
        clients.machine.execution.indexes.onceReplies.limits = limits
        for id in 1...3 { try run(as: "a", "KV.ONCE \(id) INCR a") }
        for id in 1...40 { try run(as: "b", "KV.ONCE \(id) INCR b") }
        expectEqual(replyCount, 6)
        for id in 1...3 { try expectEqual(run(as: "a", "KV.ONCE \(id) INCR a"), ":\(id)") }
        try expectEqual(run(as: "b", "KV.ONCE 40 INCR b"), ":40")
        try expectEqual(run(as: "b", "KV.ONCE 1 INCR b"), ":41")
    }

    @Test func theTotalIsBoundedAtTheCostOfTheLargestUsers() throws {
        upgrade()
        clients.machine.execution.indexes.onceReplies.limits.replies = 6
        for id in 1...3 { try run(as: "a", "KV.ONCE \(id) INCR a") }
        for name in ["b", "c", "d", "e", "f"] { for id in 1...10 { try run(as: name, "KV.ONCE \(id) INCR n") } }
        expectEqual(replyCount, 6 * UserOnceWindows.windowsMax)
        for id in 1...3 { try expectEqual(run(as: "a", "KV.ONCE \(id) INCR a"), ":\(id)") }
    }

    @Test func idsFromBeforeTheUpgradeAreRecognisedAndBlockNoOtherUser() throws {
        try expectEqual(run(as: "a", "KV.ONCE id INCR n"), ":1")
        try expectEqual(run(as: "b", "KV.ONCE id INCR n"), taken)
        try expectEqual(run(as: "a", "KV.ONCE waits BLPOP q 0", 2), "")
        upgrade()
        try clients.reload()
        clients.machine.execution.indexes.onceReplies.limits.replies = 2
        try expectEqual(run(as: "b", "KV.ONCE id INCR n"), ":2")
        for id in 1...20 { try run(as: "b", "KV.ONCE \(id) INCR b") }
        try run(as: "b", "RPUSH q x y")
        try expectEqual(run(as: "a", "KV.ONCE id INCR n"), ":1")
        try expectEqual(run(as: "a", "KV.ONCE waits BLPOP q 0"), "*2|$1|q|$1|x")
    }
}
