import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct DiskSpaceTests {
    private let bench: Bench
    private let space: DiskSpace

    init() throws {
        bench = try Bench()
        let store = StateFileStore(bench.context, bench.disk, bench.replica, bench.proposer)
        space = DiskSpace(bench.context, bench.disk, bench.transport, bench.replica, store, SnapshotArchive())
        bench.link(to: 1)
        bench.link(to: 3)
    }

    private func isRefused(_ line: String) -> Bool {
        let (command, arguments) = bench.command(line)
        return space.refusal(of: command, arguments) != nil
    }

    @Test func growingWritesAreRefusedOnlyWithoutAQuorumThatHasSpace() throws {
        space.measured(free: 0, fileSystem: 1)
        #expect(space.own.level == .low && !isRefused("SET k v"))
        try #require(bench.transport[NodeID(1)]).diskSpace.level = .low
        space.evaluate()
        #expect(isRefused("SET k v") && isRefused("KV.ONCE id SET k v"))
        #expect(!isRefused("DEL k") && !isRefused("GET k") && !isRefused("LMOVE a b LEFT LEFT"))
    }

    @Test func aLowDiskNeedsAMarginToRecover() {
        space.measured(free: 0, fileSystem: 1)
        let reserve = space.own.needed
        space.measured(free: reserve, fileSystem: 1)
        expectEqual(space.own.level, .low)
        space.measured(free: reserve + reserve / 4, fileSystem: 1)
        expectEqual(space.own.level, .sufficient)
    }

    @Test func theErrorNamesTheFullDisksAfterTheirNodesHaveDisconnected() throws {
        for node: UInt32 in [1, 3] { try #require(bench.transport[NodeID(node)]).diskSpace.level = .low }
        space.evaluate()
        for link in bench.transport.orderedLinks { bench.transport.close(link) }
        #expect(isRefused("SET k v") && space.error.hasPrefix("DISKFULL node 1 has 0 MiB of disk free"), "\(space.error)")
    }
}
