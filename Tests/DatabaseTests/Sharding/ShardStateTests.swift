import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ShardStateTests {
    @Test func onlyANewClusterBecomesAShard() {
        let shard: ShardDriver = ShardDriver(1, isCreated: false)
        for (number, count, identity) in [(0, 1, 9), (3, 3, 9), (1, 251, 9), (1, 3, 0), (.max, .max, 9)]
            as [(UInt64, UInt64, UInt64)]
        {
            shard.tell(.shardCreated, number, count, identity, 0)
        }
        shard.tell(.shardCreated, 1, 3, 9)
        #expect(shard.machine.isBlank)
        shard.tell(.shardCreated, 1, 250, 9, 0)
        shard.tell(.shardCreated, 2, 3, 8, 0)
        expectEqual(shard.state.record, ShardRecord(shard: 1, count: 250, identity: 9))
        expectEqual(shard.machine.clusterVersion, .fifth)

        let used: ShardDriver = ShardDriver(0, isCreated: false)
        used.run("set b 1")
        used.tell(.shardCreated, 0, 3, 9, 0)
        #expect(used.machine.shard == nil)
    }

    /// A restored cluster's seed does not follow from its id.
    @Test func candidateTakesTheSeedOfItsCluster() throws {
        let shard: ShardDriver = ShardDriver(1, isCreated: false)
        shard.tell(.shardCreated, 1, 0, 9, 77)
        try shard.reload()
        #expect(shard.machine.seed == 77 && shard.state.record.status == .candidate)
        #expect(shard.state.record.slots.slots(of: shard.id).isEmpty && !shard.state.knowsAllShards)
    }

    @Test func recordAndDirectorySurviveAReload() throws {
        let shard: ShardDriver = ShardDriver(0)
        shard.changeSetting("acl setuser one")
        shard.changeSetting("script flush")
        shard.report(ShardDriver.members(1, 10_001, 10_003))
        let record: ShardRecord = shard.state.record
        let stored: Wire = Wire().byte(2, 0, 3).u64(100, 2, 1, 1).byte(0, 0).byte(
            3, 3, 0, 0, 0, 0, 0x56, 0x15, 1, 0, 0xAB, 0x2A, 2, 0)
        expectEqual(shard.execution.systemValue(.shard, .empty)?.array, stored.bytes)
        #expect(Wire().byte(1, 0, 3).u64(100, 2, 1).bytes.withView(ShardRecord.init) == record)
        try shard.reload()
        expectEqual(shard.state.record, record)
        expectEqual(shard.state.members(of: ShardID(1))?.members.map(\.address), ["host:10001", "host:10003"])
        #expect(!shard.state.knowsAllShards)
        shard.report(ShardDriver.members(2, 20_001))
        try shard.reload()
        #expect(shard.state.knowsAllShards)
    }

    @Test func directoryTakesOnlyNewerReportsOfTheSameIdentity() {
        let shard: ShardDriver = ShardDriver(0)
        func stored() -> [UInt32]? { shard.state.members(of: ShardID(1))?.members.map(\.id.rawValue) }
        shard.report(ShardDriver.members(1, index: 5, 10_001))
        shard.report(ShardDriver.members(1, index: 5, 10_002))
        shard.report(ShardDriver.members(1, identity: 8, index: 9, 10_003))
        expectEqual(stored(), [10_001])
        shard.report(ShardDriver.members(1, index: 6, 10_004))
        expectEqual(stored(), [10_004])
        shard.report(ShardDriver.members(0, 1))
        shard.report(ShardDriver.members(3, 30_001))
        #expect(!shard.state.knowsAllShards)
    }

    @Test func malformedMembersAreRejected() {
        func isValid(_ wire: Wire) -> Bool { wire.bytes.withView { ShardMembers($0) != nil } }
        func many(_ count: UInt32) -> Wire { (1...count).reduce(ShardDriver.members(1)) { $0.u32(10_000 + $1).text("") } }
        func address(_ count: Int) -> Wire { ShardDriver.members(1).u32(10_001).number(UInt64(count)).filled(count) }
        #expect(isValid(many(32)) && isValid(address(512)))
        let malformed: [Wire] = [
            many(33), address(513), ShardDriver.members(1, identity: 0, 10_001), ShardDriver.members(1, 1),
            ShardDriver.members(1, 10_000), ShardDriver.members(1, 19_999), ShardDriver.members(1, 10_002, 10_001),
            ShardDriver.members(1, 10_001, 10_001), ShardDriver.members(1).u32(10_001).number(.max),
        ]
        for wire in malformed + ShardDriver.members(1, 10_001).truncations { #expect(!isValid(wire), "\(wire.bytes)") }
    }
}
