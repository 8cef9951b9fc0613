import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Small collections are stored inline or as bare pages, and are opened as objects for commands.
@Suite struct OpenValuesTests {
    private func entry(_ machine: LogDriver, _ key: String) -> StoredKey? {
        Array(key.utf8).withView { machine.machine.execution.keyspaces[0].find($0) }
    }

    private static let small: [(make: String, more: String, read: String)] = [
        ("rpush k a 1", "lpush k b", "lrange k 0 -1"),
        ("sadd k 1 2", "sadd k 3", "smembers k"),
        ("sadd k a 2", "sadd k c", "smembers k"),
        ("zadd k 1 a", "zadd k 1.5 b", "zrange k 0 -1 withscores"),
        ("hset k f v", "hset k g 7", "hgetall k"),
    ]

    @Test(arguments: [
        ("sadd k a", "sadd k a a a"), ("sadd k 1", "sadd k 1 1 1"), ("zadd k 1 a", "zadd k xx 1 b 2 c 3 d"),
        ("geoadd k 1 1 a", "geoadd k nx 1 1 a 1 1 a 1 1 a"),
    ])
    func conversionWithoutAChangeIsAccounted(make: String, convert: String) throws {
        let driver = LogDriver(make)
        for name in ["set-max-listpack-entries", "set-max-intset-entries", "zset-max-listpack-entries"] {
            driver.run("kv.set-parameter \(name) 2")
        }
        driver.run(convert)
        let key = try #require(entry(driver, "k"))
        #expect(key.object != nil && key.collectionBytes == key.collection.memoryBytes)
    }

    /// A small collection is inline again after each command that creates, changes or reads it.
    @Test func smallCollectionsAreInlineBetweenCommands() {
        for row in OpenValuesTests.small {
            let machine = LogDriver()
            for command in [row.make, row.more, row.read, "object encoding k", "expire k 100", "persist k", "rename k k"] {
                machine.call(command)
                #expect(entry(machine, "k")?.isInline == true, "\(command)")
                machine.checkInvariants()
            }
        }
    }

    /// Images are copied in words whose size depends on the length.
    @Test func imagesOfEveryLengthKeepTheirContent() {
        let machine = LogDriver()
        for length in 1...100 {
            let element = String((0..<length).map { Character(UnicodeScalar(UInt8(97 + ($0 + length) % 26))) })
            machine.call("set s \(element)")
            machine.call("rpush k\(length) \(element)")
            for _ in 0..<2 { expectEqual(machine.call("lindex k\(length) 0"), machine.call("get s"), "\(length)") }
        }
        machine.checkInvariants()
    }

    /// A collection that outgrows the compact encoding is an object whose reference to its entry stays correct.
    @Test func largeCollectionsReferenceTheirEntry() {
        let large = [
            ("rpush k", 3000), ("sadd k x", 200), ("sadd k", 600), ("zadd k", 400), ("hset k", 1200),
        ]
        for (command, words) in large {
            let machine = LogDriver()
            machine.call(command.split(separator: " ").map(String.init) + (0..<words).map(String.init))
            for next in ["exists k", "expire k 100", "persist k", "rename k other", "rename other k", "move k 0", "copy k c"] {
                machine.call(next)
                guard let entry = entry(machine, "k") ?? entry(machine, "other") else {
                    Issue.record("the key is gone after \(next)")
                    continue
                }
                #expect(entry.object != nil && entry.collection.entry?.pointer == entry.pointer, "\(command), \(next)")
                machine.checkInvariants()
            }
            machine.call("del k c")
            machine.checkInvariants()
        }
    }

    /// A copy of a bare page shares it until either key changes.
    @Test(arguments: [false, true]) func copiesAreIndependent(isBarePage: Bool) {
        for row in OpenValuesTests.small {
            for changed in ["k", "copy"] {
                let machine = LogDriver()
                machine.call(row.make + (isBarePage ? (1000..<1060).map { " \($0)" }.joined() : ""))
                let before = machine.call(row.read)
                machine.call("copy k copy")
                expectEqual(entry(machine, "k")?.barePage != nil, isBarePage)
                expectEqual(entry(machine, "k")?.barePage?.start, entry(machine, "copy")?.barePage?.start)
                machine.call(row.more.replacing(" k ", with: " \(changed) "))
                let untouched = changed == "k" ? "copy" : "k"
                expectEqual(machine.call(row.read.replacing(" k", with: " \(untouched)")), before, "\(row.more)")
                #expect(machine.call(row.read.replacing(" k", with: " \(changed)")) != before, "\(row.more)")
                machine.checkInvariants()
            }
        }
    }

    /// An object that is retained after its command is emptied and never reused.
    @Test func retainedObjectIsNotReused() {
        let machine = LogDriver()
        machine.call("hset a f v")
        machine.call("hset b f w")
        let keyspace = machine.machine.execution.keyspaces[0]
        guard let first = entry(machine, "a"), let second = entry(machine, "b") else { return }
        let held = keyspace.open(first)
        #expect(held === keyspace.open(first), "an open value is opened once")
        machine.machine.execution.services.openValues.close()
        #expect(first.isInline && held.entry == nil && !held.isOpen)
        #expect(keyspace.open(second) !== held)
        machine.machine.execution.services.openValues.close()
        machine.checkInvariants()
    }

    /// Runs many commands on a few keys. A machine that uses the large encodings gives the same replies, and memory accounting
    /// returns to zero.
    @Test(arguments: [UInt64(1), 2, 3]) func encodingsAgreeUnderRandomCommands(seed: UInt64) {
        let small = LogDriver(seed: 5)
        let large = LogDriver(seed: 5)
        for name in ["hash-max-listpack-entries", "zset-max-listpack-entries", "list-max-listpack-size"] {
            large.call("kv.set-parameter \(name) 3")
        }
        var random = RandomGenerator(seed: seed)
        for step in 0..<4000 {
            let words = OpenValuesTests.command(&random)
            expectEqual(small.call(words), large.call(words), "\(words)")
            if step % 400 == 0 {
                small.checkInvariants()
                large.checkInvariants()
                expectEqual(small.machine.contentDigest(), large.machine.contentDigest())
            }
        }
        for machine in [small, large] {
            for database in 0..<2 {
                machine.database = database
                for key in machine.call("keys *").split(separator: "\r\n") where !key.hasPrefix("$") && !key.hasPrefix("*") {
                    machine.call(["del", String(key)])
                }
            }
            machine.checkInvariants()
            while machine.machine.hasPendingFrees { machine.machine.freePending() }
        }
        #expect(small.machine.execution.keyspaces.allSatisfy { $0.entryBytes == 0 })
    }

    private static func command(_ random: inout RandomGenerator) -> [String] {
        let kind = ["h", "l", "s", "z"][random.index(below: 4)]
        let key = "\(kind)\(random.index(below: 3))"
        let other = "\(kind)\(random.index(below: 3))"
        let word = random.index(below: 2) == 0 ? "\(random.index(below: 9))" : "w\(random.index(below: 9))"
        let number = "\(random.index(below: 5))"
        switch random.index(below: 12) {
        case 0: return ["copy", key, other, "replace"]
        case 1: return ["rename", key, other]
        case 2: return ["del", key]
        case 3: return ["move", key, "1"]
        case 4: return ["expire", key, "1000"]
        case 5: return ["set", key, word, "get"]
        default: break
        }
        switch kind {
        case "h":
            return [["hset", key, word, number], ["hdel", key, word], ["hincrby", key, "n", number]][random.index(below: 3)]
        case "l":
            return [
                ["lpush", key, word, number], ["lpop", key], ["rpoplpush", key, other], ["linsert", key, "before", number, word],
                ["ltrim", key, "0", "5"],
            ][random.index(below: 5)]
        case "s":
            return [
                ["sadd", key, word], ["srem", key, word], ["smove", key, other, word], ["sunionstore", key, key, other],
                ["sdiffstore", key, key, other],
            ][random.index(below: 5)]
        default:
            return [
                ["zadd", key, number, word], ["zrem", key, word], ["zincrby", key, number, word], ["zpopmin", key],
                ["zunionstore", key, "2", key, other],
            ][random.index(below: 5)]
        }
    }
}
