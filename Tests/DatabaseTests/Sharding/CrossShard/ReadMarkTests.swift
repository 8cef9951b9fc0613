import Base
import RESP
import Structures
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The keys `b` and `f` belong to the shard.
@Suite struct ReadMarkTests {
    private let shard: ShardDriver = ShardDriver(0)

    private func mark() throws -> ReadMark { try #require(shard.machine.readMark(identity: Digest())) }

    private func hasChanged(_ line: String, since old: ReadMark) throws -> Bool? {
        let current: ReadMark = try mark()
        return LogDriver().resolve(LogDriver.words(line)) { shard.machine.hasChanged($0, $1, database: 0, since: old, current) }
    }

    @Test(arguments: [["set b 1"], ["set b 1", "del b"], ["set b 1", "flushall"], ["swapdb 0 1", "swapdb 0 1"]])
    func absentKeyHasChangedEvenIfItIsAbsentAgain(commands: [String]) throws {
        let old: ReadMark = try mark()
        shard.run("incr f")
        expectEqual(try hasChanged("mget b", since: old), false)
        for command in commands { shard.run(command) }
        expectEqual(try hasChanged("mget b", since: old), true)
        expectEqual(try hasChanged("get b", since: old), true)
        expectEqual(try hasChanged("mget b", since: mark()), false)
    }

    @Test func removalBeforeTheFirstQuestionCounts() throws {
        shard.run("set b 1")
        let old: ReadMark = try mark()
        shard.run("del b")
        expectEqual(try hasChanged("get b", since: old), true)
    }

    @Test func everythingHasChangedSinceTheDefaultMark() throws {
        expectEqual(try hasChanged("get b", since: ReadMark()), true)
    }

    @Test func consumerGroupIsPartOfItsKey() throws {
        for line in ["xadd b 1-1 f v", "xgroup create b g 0", "xreadgroup group g c streams b >"] { shard.run(line) }
        let old: ReadMark = try mark()
        expectEqual(try hasChanged("xpending b g", since: old), false)
        expectEqual(shard.run("xack b g 1-1"), ":1")
        expectEqual(try hasChanged("xpending b g", since: old), true)
    }
}
