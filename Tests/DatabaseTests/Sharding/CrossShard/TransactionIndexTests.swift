import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The small keys and sets that every step of a transaction builds.
@Suite struct TransactionIndexTests {
    @Test func numberedKeysAreBigEndian() {
        let number: UInt64 = 0x0102_0304_0506_0708
        #expect(NumberedKey(number, then: 254).withView { $0.array } == [1, 2, 3, 4, 5, 6, 7, 8, 254])
        #expect(NumberedKey(249, then: number).withView { $0.array } == [249, 1, 2, 3, 4, 5, 6, 7, 8])
    }

    @Test func shardSetIsOrderedAndHasNoDuplicates() {
        var set: ShardSet = ShardSet()
        #expect(set.shards.isEmpty)
        for shard in [249, 64, 0, 63, 64, 128] { set.insert(ShardID(shard)) }
        let numbers: [Int] = set.shards.map(\.rawValue)
        #expect(numbers == [0, 63, 64, 128, 249])
    }

    @Test func normalizedLocksAreOrderedAndHaveNoDuplicates() {
        var locks: LockSet = LockSet(tags: [7, 3, 7, 9, 3, 3, 1, 9])
        locks.normalize()
        #expect(locks.tags == [1, 3, 7, 9])
    }

    @Test(arguments: ["mget a", "mget a b c", "mset a 1", "mset a 1 b", "mset a 1 b 2", "del a b", "sinter a b", "blpop a b 0"])
    func routingKeysFollowTheKeySpecification(text: String) {
        let agree: Bool? = LogDriver().resolve(LogDriver.words(text)) { (command: Command, arguments: Arguments) -> Bool in
            command.routingKeys(in: arguments) == command.keysToAuthorize(in: arguments).map(\.index)
        }
        #expect(agree == true)
    }
}
