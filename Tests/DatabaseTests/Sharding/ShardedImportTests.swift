import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// KV.IMPORT in three shards. The key `b` belongs to shard 0, and `c` to shard 1.
@Suite struct ShardedImportTests {
    private let cluster: ThreeShards = ThreeShards.upgraded(reloads: true)

    private func begin(importer: Int = 7, generation: Int = 0, in shards: [Int] = [0, 1, 2]) {
        for shard in shards { cluster[shard].run("kv.import shard-begin \(importer) \(generation) \(shard)") }
    }

    private func apply(_ command: [String], in shard: Int, batch: Int = 1) -> String {
        let buffer: ByteBuffer = ByteBuffer()
        CommandWriter(buffer).command(command)
        let words: [String] = ["kv.import", "shard-apply", "7", "\(batch)", "p", buffer.view.text, "\(shard)"]
        return cluster[shard].send(.command, words.map { Array($0.utf8) }, from: nil, connection: 1)
    }

    private func ask(_ request: ShardRequest, in shard: Int) -> String {
        cluster[shard].send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private var importing: [Bool] { cluster.shards.map(\.execution.isImporting) }

    @Test func aShardTakesOnlyItsOwnKeys() {
        begin()
        expectEqual(apply(["set", "c", "1"], in: 1), "+OK")
        #expect(apply(["set", "b", "1"], in: 1, batch: 2).contains("belongs to another shard"))
        #expect(cluster[0].run("kv.import shard-status 1").hasPrefix("-ERR"))
        expectEqual(cluster.shards.map { $0.execution.databases[0].count }, [0, 1, 0])
    }

    @Test func shard0PassesFunctionsOn() {
        begin()
        let before: UInt64 = cluster[0].state.record.settingsVersion
        expectEqual(apply(["function", "flush"], in: 0), "+OK")
        cluster.settle()
        expectEqual(cluster.shards.map(\.state.record.settingsVersion), [before + 1, before + 1, before + 1])
        #expect(apply(["function", "flush"], in: 1).contains("belongs to another shard"))
    }

    @Test func shard0EndsTheImportInAllShardsAndLocksOutALateBegin() {
        begin(in: [0, 1])
        expectEqual(cluster[0].run("kv.import end 7 1"), "+OK")
        cluster.settle()
        begin(in: [2])
        expectEqual(importing, [false, false, false])
    }

    @Test func aShard0ThatWasReplacedCancelsTheImportOfTheOthers() {
        begin(in: [1, 2])
        expectEqual(importing, [false, true, true])
        expectEqual(cluster[0].run("kv.import end"), "+OK")
        cluster.settle()
        expectEqual(importing, [false, false, false])
    }

    @Test func aLateEndSparesTheNextImport() {
        begin()
        cluster[0].run("kv.import end 7 1")
        begin(importer: 8, generation: 1)
        cluster.settle()
        expectEqual(importing, [true, true, true])
    }

    @Test func anImportAndAChangeOfTheLayoutExcludeEachOther() {
        let move: ShardRequest = .move(SlotSet([0..<10]), to: ShardID(1), rate: 0, pauseLimit: 1_000)
        begin(in: [0])
        for request in [move, .place(PlacementRules(), removing: [])] {
            #expect(ask(request, in: 0).contains("a live import is running"))
        }
        cluster[0].run("kv.import end")
        #expect(ask(move, in: 0).hasPrefix(":"))
        expectEqual(cluster[0].run("kv.import shard-begin 8 1 0"), "-\(ImportState.changingError)")
    }
}
