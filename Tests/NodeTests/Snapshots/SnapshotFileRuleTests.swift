import Base
import Consensus
import DistributedSnapshot
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// The stored form of a part's Raft state, and the rarer cases of snapshot, log and RDB downloads.
@Suite struct SnapshotFileRuleTests {
    @Test func localStateOfVersion1HasItsDocumentedLayout() throws {
        func stored(version: UInt32 = 1, role: UInt8 = 3, progress: UInt8 = 1, kind: UInt8 = 0) -> [UInt8] {
            let head: Wire = Wire().raw("CRLS").u32(version).u32(1).u64(2).u32(3).u64(4, 5).u32(6).byte(role).u32(7)
            let log: Wire = head.u64(10, 14, 11, 14, 13, 2, 4).u32(1).u64(11, 4)
            let members: Wire = log.u32(1).u32(8).byte(progress).u64(12, 15).u64(16).u32(1).u32(9).u64(17, 18)
            return members.u64(22, 21, 20, 19).u32(1).u64(5).byte(kind).u32(2).raw("ab").bytes
        }
        let state: LocalState = try #require(stored().withView(LocalState.init(decoding:)))
        expectEqual(encodedBytes(state.encode), stored())
        expectEqual(state.nodeIncarnation, NodeIncarnation(NodeID(1), Incarnation(2)))
        expectEqual([state.group.rawValue, state.vote?.rawValue, state.leader?.rawValue], [3, 6, 7])
        expectEqual([state.recordedAt, state.time].map(\.microseconds), [4, 16])
        expectEqual(state.role, .leader)
        expectEqual([state.term, state.baseTerm, state.appliedTerm].map(\.rawValue), [5, 2, 4])
        expectEqual(
            [state.baseIndex, state.lastIndex, state.durableIndex, state.commitIndex, state.appliedIndex].map(\.rawValue),
            [10, 14, 11, 14, 13])
        expectEqual(state.termRuns, [TermRun(first: LogIndex(11), term: Term(4))])
        expectEqual(state.progress.flatMap { [$0.matchIndex.rawValue, $0.nextIndex.rawValue] }, [12, 15])
        expectEqual(state.sessions, [.init(nodeIncarnation: NodeIncarnation(NodeID(9), Incarnation(17)), lastApplied: 18)])
        expectEqual(state.proposals, .init(nextNumber: 22, sentThrough: 21, appliedThrough: 20, waitingBytes: 19))
        expectEqual(state.tail, [Entry(term: Term(5), index: LogIndex(14), kind: .command, payload: [97, 98])])
        for bytes in [stored(version: 2), stored(role: 9), stored(progress: 9), stored(kind: 9), stored() + [0]] {
            expectEqual(bytes.withView(LocalState.init(decoding:)), nil)
        }
    }

    @Test func manifestThatCannotBeWrittenIsLoggedAndItsPartStays() throws {
        let console: Console = try Console()
        console.cluster.refuses = { $0.text.hasPrefix("cut-") }
        let id: String = console.ask("KV.SNAPSHOT TAKE")
        console.expect("wait 100\nKV.SNAPSHOT STATUS \(id) => [… state complete … part stored … manifest-bytes :0 …]")
        #expect(console.takeLog().contains("snapshot \(id): the manifest could not be written: the disk is full"))
        #expect(!console.machine.disk.files.keys.contains { $0.text.hasPrefix("cut-") })
    }

    @Test func snapshotThatIsAbortedDuringAScriptLeavesNoPart() throws {
        let cluster: MiniCluster = try .serving(shards: 2) {
            $0.scriptSlice = 100
            $0.scriptQuota = 2_000
        }
        let (taker, runner) = (Console(cluster, on: 0), Console(cluster, on: 1))
        runner.expect("CONFIG SET busy-reply-threshold 1 => +OK\nEVAL 'while 1 do end' 1 a =>")
        let ids: [String] = (0..<3).map { _ in taker.ask("KV.SNAPSHOT TAKE CAUSAL") }
        taker.expect("KV.SNAPSHOT ABORT \(ids[1]) => +OK\nwait 2\nSCRIPT KILL => +OK")
        cluster.run(milliseconds: 50)
        for (id, state) in zip(ids, ["complete", "aborted", "complete"]) {
            taker.expect("KV.SNAPSHOT STATUS \(id) => [… state \(state) …]")
            let part: FileName = SnapshotFile.part(SnapshotID(try #require(UInt64(id)))).name
            expectEqual(runner.machine.disk.files[part] != nil, state == "complete")
        }
    }

    @Test func logReplyHasAnEntryEvenIfThatExceedsOneMebibyte() throws {
        let console: Console = try Console { $0.log.segmentBytes = 2 << 20 }
        let bytes: Int = (1 << 20) - 20
        console.expect("*2\r\n$3\r\nDEL\r\n$\(bytes)\r\n\(String(repeating: "k", count: bytes)) => :0")
        let reply: String = console.ask("KV.SNAPSHOT LOG \(console.node.raft.commitIndex)")
        #expect(reply.utf8.count > 1 << 20)
    }

    @Test func rdbFileOfFunctionsNeedsNoKeyPermissionAndNamesItsLogIndex() throws {
        let console: Console = try Console()
        console.expect(
            """
            ACL SETUSER some on nopass +@all ~a* => +OK
            AUTH some x => +OK
            REPLCONF capa eof rdb-only 1 rdb-filter-only functions => +OK
            """)
        console.cluster.send("SYNC\r\n", ConnectionID(1), console.machine)
        console.cluster.settle()
        expectLines([console.cluster.take(ConnectionID(1), console.machine)], "$EOF:…REDIS…redis-ver…ctime…coracle-index…")
        console.expect("2> REPLCONF capa eof rdb-only 1\r\nMONITOR\r\nSYNC => +OK +OK -ERR SYNC needs a connection without…")
    }
}
