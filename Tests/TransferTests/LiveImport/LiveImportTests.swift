import Base
import Client
import Commands
import Database
import RESP
import Testing

@testable import Transfer
@testable import TestSupport

/// Runs a master's output through the parser and the translator.
private struct Replica {
    static let id: String = String(repeating: "a", count: 40)

    var file: [UInt8] = []
    var events: [String] = []
    var translator: StreamTranslator?
    var needsFullSync: Bool = false
    let batch: ImportBatch = ImportBatch()
    private let shard: SourceShard
    private var parser: ReplicationParser = ReplicationParser()
    private let input: ByteBuffer = ByteBuffer()

    /// A replica that has asked to resume at offset 100 in database 2.
    init(shard: SourceShard = SourceShard()) { self.shard = shard }

    mutating func receive(_ text: String) throws(Failure) { try receive(Array(text.utf8)) }

    mutating func receive(_ bytes: [UInt8]) throws(Failure) {
        input.append(bytes)
        while !needsFullSync {
            let (event, consumed) = try parser.next(in: input.view)
            switch event {
            case .incomplete: return
            case .keepalive: break
            case .refused(let error): events.append(error)
            case .fullSync(let id, let offset):
                translator = StreamTranslator(at: SourcePosition(id: id, offset: offset, database: 0), of: shard)
            case .partialSync(let id):
                translator = StreamTranslator(at: SourcePosition(id: id ?? Replica.id, offset: 100, database: 2), of: shard)
            case .fileBegins(let count): events.append("file \(count ?? -1)")
            case .fileBytes(let bytes): file += bytes.array
            case .fileEnds: events.append("end")
            case .command:
                let layout: TargetLayout = TargetLayout(table: CommandTable.standard)
                let outcome: StreamTranslator.Outcome? = try translator?.take(
                    parser.arguments, byteCount: consumed, into: batch, layout)
                if case .needsFullSync? = outcome { needsFullSync = true }
            }
            input.consume(consumed)
        }
    }

    var commands: String { batch.commands[0].view.text }
}

private func encoded(_ commands: String...) -> String {
    let buffer: ByteBuffer = ByteBuffer()
    for command in commands { CommandWriter(buffer).command(command.split(separator: " ").map(String.init)) }
    return buffer.view.text
}

@Suite struct LiveImportTests {
    private static let mark: String = String(repeating: "0123456789", count: 4)
    /// It ends with a part of the mark.
    private static let file: String = "REDIS\r\n*1\r\n" + mark.dropLast() + "x0123"
    private static let stream: String = encoded("SELECT 1", "PING", "MULTI", "INCR n", "EXEC", "REPLCONF GETACK *")
    private static let syncs: [String] = [
        "\n\n+FULLRESYNC \(Replica.id) 7\r\n\n$\(file.utf8.count)\r\n\(file)\(stream)",
        "+FULLRESYNC \(Replica.id) 7\r\n$EOF:\(mark)\r\n\(file)\(mark)\(stream)",
    ]

    @Test(arguments: syncs) func aFullSyncParsesHoweverItIsSplit(sync: String) throws {
        let bytes: [UInt8] = Array(sync.utf8)
        for size in 1...bytes.count {
            var replica: Replica = Replica()
            for start in stride(from: 0, to: bytes.count, by: size) { try replica.receive(Array(bytes[start...].prefix(size))) }
            #expect(replica.file == Array(Self.file.utf8) && replica.events.last == "end")
            expectEqual(replica.commands, encoded("SELECT 1", "INCR n"))
            expectEqual(
                replica.translator?.position,
                SourcePosition(id: Replica.id, offset: 7 + Int64(Self.stream.utf8.count), database: 1))
        }
    }

    @Test func aPartialSyncAdoptsTheNewIDAndKeepsTheDatabase() throws {
        var replica: Replica = Replica()
        let id: String = String(repeating: "b", count: 40)
        try replica.receive("+CONTINUE \(id)\r\n" + encoded("DEL a"))
        expectEqual(replica.translator?.position, SourcePosition(id: id, offset: 120, database: 2))
        expectEqual(replica.commands, encoded("SELECT 2", "DEL a"))
    }

    @Test func aTransactionChangesNothingUntilItIsComplete() throws {
        var replica: Replica = Replica()
        try replica.receive("+CONTINUE\r\n" + encoded("DEL a", "MULTI", "DEL b", "SELECT 5", "DEL c"))
        expectEqual(replica.translator?.position, SourcePosition(id: Replica.id, offset: 120, database: 2))
        expectEqual(replica.commands, encoded("SELECT 2", "DEL a"))
        replica.batch.removeAll()
        try replica.receive(encoded("EXEC", "DEL d", "SELECT 2", "DEL e"))
        expectEqual(replica.commands, encoded("SELECT 2", "DEL b", "SELECT 5", "DEL c", "DEL d", "SELECT 2", "DEL e"))
    }

    @Test(arguments: [
        ("XADD s NOMKSTREAM MAXLEN = 5 LIMIT 9 1-1 f v", "XADD s NOMKSTREAM MAXLEN = 5 1-1 f v"),
        ("XTRIM s MINID = 5-0 LIMIT 9", "XTRIM s MINID = 5-0"), ("XADD limit 1-1 limit 9", "XADD limit 1-1 limit 9"),
        ("XADD s IDMP limit * MAXLEN = 2 LIMIT 4 1-1 f v", "XADD s IDMP limit * MAXLEN = 2 1-1 f v"),
        ("HPEXPIREAT h 9 FIELDS 1 a NX", "HPEXPIREAT h 9 NX FIELDS 1 a"),
        ("HPEXPIREAT h 9 FIELDS 2 a NX", "HPEXPIREAT h 9 FIELDS 2 a NX"),
        ("FLUSHALL", "FLUSHALL"),
    ])
    func commandsChangeOnlyWhereCoracleWouldRefuseTheirForm(command: String, expected: String) throws {
        var replica: Replica = Replica()
        try replica.receive("+CONTINUE\r\n" + encoded(command))
        expectEqual(replica.commands, encoded("SELECT 2", expected))
    }

    @Test func repeatedIdempotentAdditionsAreLeftOut() throws {
        var replica: Replica = Replica()
        let added: String = "XADD s IDMPAUTO * 1-1 f *"
        try replica.receive("+CONTINUE\r\n" + encoded("XADD s IDMP p a MAXLEN ~ 0 * f v", added, "XADD s ACKED IDMPAUTO p * f v"))
        expectEqual(replica.commands, encoded("SELECT 2", added))
    }

    @Test func sentinelsOwnMessagesAreLeftOut() throws {
        var replica: Replica = Replica()
        try replica.receive("+CONTINUE\r\n" + encoded("PUBLISH __sentinel__:hello a", "PUBLISH news b"))
        expectEqual(replica.commands, encoded("SELECT 2", "PUBLISH news b"))
    }

    @Test func aShardNeverFlushesTheWholeCluster() throws {
        var replica: Replica = Replica(shard: SourceShard(slots: (0..<16_384).map { $0 > 100 }))
        try replica.receive("+CONTINUE\r\n" + encoded("FUNCTION FLUSH", "MULTI", "DEL a", "flushall ASYNC", "EXEC"))
        #expect(replica.needsFullSync && replica.commands.isEmpty)
    }

    @Test(arguments: [
        "+OK\r\n", "+FULLRESYNC abc 1\r\n", "+FULLRESYNC \(Replica.id) -1\r\n", "+FULLRESYNC \(Replica.id) 1\r\n$-1\r\n",
        "+CONTINUE x\r\n", String(repeating: "x", count: 1024), "+CONTINUE\r\nPING\r\n", "+CONTINUE\r\n*0\r\n",
        "+CONTINUE\r\n*1\r\n:1\r\n", "+CONTINUE\r\n" + encoded("EXEC"), "+CONTINUE\r\n" + encoded("MULTI", "MULTI"),
        "+CONTINUE\r\n" + encoded("SELECT x"),
    ])
    func malformedInputIsAnError(input: String) {
        var replica: Replica = Replica()
        #expect(throws: Failure.self) { try replica.receive(input) }
    }

    @Test func mutatedInputGivesTheSameResultHoweverItIsSplit() {
        var random: RandomGenerator = RandomGenerator(seed: 1)
        func below(_ bound: Int) -> Int { Int(random.next() % UInt64(bound)) }
        let letters: [UInt8] = Array("*$+-\r\n 019:aE".utf8)
        var failures: Int = 0
        for _ in 0..<3000 {
            var bytes: [UInt8] = Array(Self.syncs[below(2)].utf8)
            for _ in 0...below(3) {
                let at: Int = below(bytes.count)
                let new: [UInt8] = (0..<below(3)).map { _ in below(4) == 0 ? UInt8(below(256)) : letters[below(letters.count)] }
                bytes.replaceSubrange(at..<min(bytes.count, at + below(3)), with: new)
            }
            let outcomes: [String] = [bytes.count, 1 + below(20)].map { size in
                var (replica, problem): (Replica, String) = (Replica(), "")
                do throws(Failure) {
                    for start in stride(from: 0, to: bytes.count, by: size) {
                        try replica.receive(Array(bytes[start...].prefix(size)))
                    }
                } catch { problem = error.message }
                failures += problem.isEmpty ? 0 : 1
                return
                    "\(problem) \(replica.events) \(replica.file) \(replica.commands) \(replica.translator?.position.offset ?? -1)"
            }
            expectEqual(outcomes[0], outcomes[1], "\(ReplyText.quoted(bytes))")
        }
        #expect(failures > 500 && failures < 5500, "the inputs include valid and invalid ones")
    }

    @Test func positionsSurviveEncoding() {
        let position: SourcePosition = SourcePosition(id: Replica.id, offset: 12, database: 3)
        expectEqual(SourcePosition.encode([("all", position)]), "1 all:\(Replica.id):12:3")
        expectEqual(SourcePosition.decode("1 all:\(Replica.id):12:3"), ["all": position])
        #expect(
            SourcePosition.decode("") == [:] && SourcePosition.decode("2") == nil && SourcePosition.decode("1 all:x:1:1") == nil)
    }

    @Test(arguments: ["", "key", "{tag}key", "a{b", "a}b", "{}key", "{" + String(repeating: "x", count: 300) + "}"])
    func aLargeValueIsBuiltInItsKeysSlot(key: String) {
        let bytes: [UInt8] = Array(key.utf8)
        let name: [UInt8] = bytes.withView { StagedValue.temporaryName(for: $0) }
        #expect(name != bytes && name.starts(with: bytes.prefix(100)))
        expectEqual(name.withView { KeySlot.of($0) }, bytes.withView { KeySlot.of($0) })
    }

    @Test(arguments: ["queue:jobs", "queue:{x}", "index", "page:7", "page:{x}", "other", "single"])
    func aLargeValueIsBuiltInTheSlotThatTheRulesGiveIt(key: String) {
        let pairs: [(String, String?)] = [("*", "main"), ("queue:*", "q"), ("index", "q"), ("page:*", nil), ("single", nil)]
        let rules: PlacementRules = PlacementRules(
            pairs.map { PlacementRule(pattern: Array($0.utf8), tag: $1.map { Array($0.utf8) }) })
        let bytes: [UInt8] = Array(key.utf8)
        let name: [UInt8] = bytes.withView { StagedValue.temporaryName(for: $0, rules: rules) }
        expectEqual(name.withView { rules.slot(of: $0) }, bytes.withView { rules.slot(of: $0) })
    }
}
