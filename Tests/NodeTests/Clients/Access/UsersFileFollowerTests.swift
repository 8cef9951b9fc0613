import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct UsersFileFollowerTests {
    @Test func aChangeDuringAReadMakesItReadAgain() throws {
        let old = Array("user default on nopass ~* &* +@all\n".utf8)
        let bench = try Bench {
            try? $0.access.begin(withUsers: old, path: "/users", commands: .standard)
            _ = try? $0.access.compare(withCopy: old, at: "/copy", commands: .standard)
        }
        bench.joinCluster()
        var follower = UsersFileFollower(bench.context.options.access)
        func jobs() -> [String] { exchange(&bench.context.effects.usersFiles, with: []).map(\.path) }
        func finishRead(_ text: [UInt8]) { follower.fileDone(.read(text), bench.context, bench.components.replication.replica) }

        follower.usersChanged(bench.context)
        try bench.execute("ACL SETUSER alice")
        _ = jobs()
        follower.usersChanged(bench.context)
        follower.usersChanged(bench.context)
        expectEqual(jobs(), [])
        finishRead(old)
        expectEqual(jobs(), ["/users"])
        finishRead(old + Array("user alice\n".utf8))
        expectEqual(jobs(), ["/copy"])
    }
}
