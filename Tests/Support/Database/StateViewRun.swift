import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Structures

/// Runs random commands on a machine, and encodes point-in-time views of it between the commands.
final class StateViewRun {
    /// A view, and a copy of the machine from when the view was opened.
    struct Open {
        let record: StateView
        let twin: LogDriver
        let digest: Digest
        let output = ByteBuffer()
    }

    let subject: LogDriver
    var commands: RandomCommands
    var random: RandomGenerator
    var open: [Open] = []
    /// The number of views that were loaded and verified.
    var loaded = 0

    init(seed: UInt64) {
        subject = LogDriver(seed: seed)
        commands = RandomCommands(seed: seed)
        random = RandomGenerator(seed: seed ^ 0xABCD)
    }

    /// Another machine with the same log applied.
    static func twin(of subject: LogDriver) -> LogDriver {
        let twin = LogDriver(seed: subject.machine.seed)
        for payload in subject.log { twin.apply(payload) }
        twin.now = subject.now
        twin.version = subject.version
        return twin
    }

    func begin() throws {
        let record = try #require(subject.machine.openView())
        let twin = StateViewRun.twin(of: subject)
        #expect(record.keysTotal == (0..<16).reduce(0) { $0 + subject.machine.keyCount($1) })
        open.append(Open(record: record, twin: twin, digest: twin.machine.digest()))
    }

    /// Runs one command, and sometimes encodes a slice of a view.
    func step() throws {
        let (database, words) = commands.next()
        subject.database = database
        subject.call(words)
        if random.index(below: 3) == 0 { subject.pass(milliseconds: Int64(random.next(below: 40))) }
        for index in open.indices.reversed() where random.index(below: 3) == 0 { try encode(index) }
    }

    private func encode(_ index: Int) throws {
        let budgets = [1, 30, 200, 1_000, 5_000, 70_000]
        let current = open[index]
        let (before, budget) = (current.output.count, budgets[random.index(below: budgets.count)])
        let isComplete = current.record.encode(into: current.output, budgetBytes: budget)
        // The margin covers a chunk of a value, a small entry and their framing.
        #expect(current.output.count - before < budget + 100_000, "a slice exceeds its budget only slightly")
        if !isComplete { return }
        open.remove(at: index)
        #expect(current.record.digest == current.digest, "the view's digest equals the state's")
        #expect(current.record.keysDone == current.record.keysTotal)
        #expect(current.record.pendingBytes == 0)
        let machine = try StateViewRun.load(current.output.view, random: &random)
        let copy = LogDriver(machine, like: current.twin)
        try expectSame(copy, current.twin)
        loaded += 1
    }

    func finish() throws {
        while !open.isEmpty { try encode(open.count - 1) }
    }

    /// Runs the same commands on both machines and expects the same replies and states.
    func expectSame(_ copy: LogDriver, _ twin: LogDriver) throws {
        #expect(copy.machine.digest() == twin.machine.digest(), "the loaded state has the original's digest")
        copy.checkInvariants()
        for database in 0..<3 {
            (copy.database, twin.database) = (database, database)
            for query in StateViewRun.queries(twin) {
                let (ours, theirs) = (copy.call(bytes: query), twin.call(bytes: query))
                if ours != theirs {
                    Issue.record(
                        "\(query.map { String(decoding: $0, as: UTF8.self) }): \(StateViewRun.text(ours)), not \(StateViewRun.text(theirs))"
                    )
                    throw Different()
                }
            }
        }
        var further = RandomCommands(seed: random.next())
        further.longEvery = 0
        for _ in 0..<60 {
            let (database, words) = further.next()
            (copy.database, twin.database) = (database, database)
            let (ours, theirs) = (copy.call(words), twin.call(words))
            if ours != theirs {
                Issue.record("\(words.prefix(6)): \(ours.prefix(300)), not \(theirs.prefix(300))")
                throw Different()
            }
        }
        #expect(copy.machine.digest() == twin.machine.digest(), "the same commands lead to the same state")
        #expect(copy.machine.nextExpiryTime == twin.machine.nextExpiryTime)
        copy.checkInvariants()
    }

    struct Different: Error {}

    private static func text(_ reply: [UInt8]) -> String { String(String(decoding: reply, as: UTF8.self).prefix(300)) }

    /// Read commands that cover all keys of a database.
    private static func queries(_ machine: LogDriver) -> [[[UInt8]]] {
        var queries: [[String]] = [
            ["SCAN", "0", "COUNT", "7"], ["SCAN", "0", "COUNT", "1000"], ["DBSIZE"], ["RANDOMKEY"], ["KEYS", "*"],
            ["DEBUG", "DIGEST"],
        ]
        for family in ["s", "l", "t", "z", "h", "x"] {
            for number in 0..<12 {
                let key = "\(family)\(number)"
                if machine.call(["EXISTS", key]) == ":0\r\n" { continue }
                queries += [["TYPE", key], ["OBJECT", "ENCODING", key], ["PEXPIRETIME", key], ["DUMP", key]]
                queries += [["SSCAN", key, "0", "COUNT", "20"], ["HSCAN", key, "0", "COUNT", "20"], ["SRANDMEMBER", key, "5"]]
                queries += [["XINFO", "STREAM", key, "FULL", "COUNT", "0"], ["ZRANGE", key, "0", "-1", "WITHSCORES"]]
                queries += [["LRANGE", key, "0", "-1"], ["HGETALL", key], ["HRANDFIELD", key, "4"]]
                queries += [["HPEXPIRETIME", key, "FIELDS", "3", "m1", "m2", "element-3"], ["GET", key]]
            }
        }
        return queries.map { $0.map { Array($0.utf8) } }
    }

    /// Loads an encoded state in chunks of random sizes.
    static func load(_ view: ByteView, random: inout RandomGenerator) throws -> StateMachine {
        let loader = StateLoader()
        var offset = 0
        let longest = [3, 100, 5_000, 1_000_000][random.index(below: 4)]
        while offset < view.count {
            let count = min(1 + random.index(below: longest), view.count - offset)
            try loader.load(view.slice(offset, count))
            offset += count
        }
        return try loader.finish()
    }
}
