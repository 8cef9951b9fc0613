import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// Most updates touch only one leaf and the counts above it, or one end of a list. These fast paths must give the same result as
/// the general path, and must not modify shared pages.
@Suite struct InPlaceUpdateTests {
    private let seed: UInt64 = 7

    private func text(_ number: Int) -> [UInt8] { Array("member:\(number)".utf8) }

    private func members(_ tree: KeyedTree) -> [[UInt8]] {
        var members: [[UInt8]] = []
        tree.forEach { leaf, index in
            members.append(leaf.member(index).array + leaf.value(index).array)
            return true
        }
        return members
    }

    private func tree(of count: Int) -> KeyedTree {
        var tree = KeyedTree(hasValues: true)
        for number in 0..<count {
            text(number).withView { _ = tree.put(hash($0, seed: seed), KeyedElement($0), value: $0) }
        }
        return tree
    }

    /// If the root, an inner node or a leaf has a second owner, that owner's content doesn't change.
    @Test(.long, arguments: [0, 1, 2]) func sharedPageOnThePathIsCopied(level: Int) throws {
        var tree = tree(of: 6_000)
        expectEqual(tree.root.level, 2, "a root, inner nodes and leaves")
        for number in stride(from: 0, to: 6_000, by: 97) {
            let (key, bytes) = text(number).withView { (hash($0, seed: seed), $0.array) }
            var page = tree.root
            for _ in 0..<level {
                let node = CountedNode(page: page)
                page = node.child(max(node.childrenBelow(key + 1) - 1, 0))
            }
            try #require(bytes.withView { KeyedTree(root: page).find(key, $0) } != nil)
            page.retain()
            let before = members(KeyedTree(root: page))
            switch number % 3 {
            case 0: #expect(bytes.withView { tree.remove(key, $0) })
            case 1:
                let put = bytes.withView { tree.put(key, KeyedElement($0), value: .empty) }
                expectEqual(put, .replaced(valueBytes: bytes.count))
            default:
                // The next key, which is stored beside it.
                let put = [UInt8(1)].withView { tree.put(key + 1, KeyedElement($0), value: $0) }
                expectEqual(put, .inserted)
            }
            tree._checkInvariants()
            expectEqual(members(KeyedTree(root: page)), before)
            page.release()
        }
        tree._checkInvariants()
        tree.root.release()
    }

    /// Empties a tree from the front, from the back and at random, so that leaves and inner nodes underflow.
    @Test(arguments: [0, 1, 2]) func treesCanBeEmptiedInAnyOrder(order: Int) {
        var tree = tree(of: 4_500)
        let highest = tree.root.level
        expectEqual(highest, 2)
        var random = RandomGenerator(seed: 3)
        while tree.count > 0 {
            let rank = order == 0 ? 0 : order == 1 ? tree.count - 1 : random.index(below: tree.count)
            let (leaf, index) = tree.entry(at: rank)
            let (key, member) = (leaf.key(index), leaf.member(index).array)
            let count = tree.count
            #expect(member.withView { tree.remove(key, $0) })
            #expect(tree.count == count - 1 && member.withView { tree.find(key, $0) } == nil)
            if count % 50 == 0 || count < 60 { tree._checkInvariants() }
        }
        #expect(tree.root.isUnique && !tree.root.isInner)
        tree.root.release()
    }

    /// Fills leaves to the last byte, by inserts and by growing values.
    @Test func leavesCanBeFilledCompletely() {
        for valueBytes in [0, 1, 100, 254, 255, 1_000] {
            var tree = KeyedTree(hasValues: true)
            let value = [UInt8](repeating: 9, count: valueBytes)
            for number in 0..<400 {
                text(number).withView { member in
                    let key = hash(member, seed: seed)
                    expectEqual(tree.put(key, KeyedElement(member), value: .empty), .inserted)
                    expectEqual(value.withView { tree.put(key, KeyedElement(member), value: $0) }, .replaced(valueBytes: 0))
                    expectEqual(tree.put(key, KeyedElement(member), value: .empty, replacing: false), .unchanged)
                }
                if number % 20 == 0 { tree._checkInvariants() }
            }
            tree._checkInvariants()
            expectEqual(tree.count, 400)
            tree.root.release()
        }
    }

    /// Pushes at both ends in both encodings, across the conversion threshold and chunk boundaries. Copies must not change.
    @Test(arguments: [-2, -1, 1, 3, 100], [UInt64(1), 2]) func listPushesMatchTheModel(limit: Int, seed: UInt64) {
        var random = RandomGenerator(seed: seed)
        var limits = CollectionLimits()
        limits.listSize = limit
        let list = ListValue()
        var model: [[UInt8]] = []
        var copies: [(list: ListValue, content: [[UInt8]])] = []
        func content(_ list: ListValue) -> [[UInt8]] {
            var elements: [[UInt8]] = []
            list.forEach { element in
                elements.append(element.array)
                return true
            }
            return elements
        }
        for step in 0..<3_000 {
            let bytes = randomElement(&random, longMax: random.chance(1, in: 30) ? 9_000 : 60)
            let atHead = random.chance(1, in: 2)
            bytes.withView { element in
                list.prepare(forElements: 1, bytes: element.count, limits: limits)
                list.push(PackedElement(element), atHead ? .head : .tail, limits: limits)
            }
            model.insert(bytes, at: atHead ? 0 : model.count)
            if random.chance(1, in: 40), let copy = list.copy() as? ListValue { copies.append((copy, model)) }
            if random.chance(1, in: 60) {
                // Frees space at one end, and may convert the list back to the compact encoding.
                let count = random.index(below: random.chance(1, in: 4) ? model.count : min(model.count, 30))
                let index = random.chance(1, in: 2) ? 0 : model.count - count
                list.remove(from: index, count: count, limits: limits)
                list.shrink(limits: limits)
                model.removeSubrange(index..<(index + count))
            }
            expectEqual(list.count, model.count)
            if step % 100 == 0 {
                list._checkInvariants(limits: limits)
                expectEqual(content(list), model)
                for copy in copies { expectEqual(content(copy.list), copy.content) }
                copies.removeAll()
            }
        }
        list._checkInvariants(limits: limits)
        expectEqual(content(list), model)
    }

    private static let forms = [
        "sadd k 1 2 3", "sadd k a b 3", "sadd k \((0..<200).map { "m\($0)" }.joined(separator: " ")) a 3",
    ]

    /// In-place lookups work in every set encoding and don't open the value as an object.
    @Test(arguments: forms) func membersAreFoundWithoutOpeningTheSet(make: String) {
        let machine = LogDriver()
        machine.call(make)
        let isBare = machine.call("object encoding k") != "$9\r\nhashtable\r\n"
        let entry = Array("k".utf8).withView { machine.machine.execution.keyspaces[0].find($0) }
        expectEqual(entry?.isInline, isBare)
        for word in ["1", "2", "3", "03", "a", "b", "m7", "m200", "4"] {
            let isMember = machine.call("smembers k").split(separator: "\r\n").contains(Substring(word))
            let reply = isMember ? ":1\r\n" : ":0\r\n"
            expectEqual(machine.call("sismember k \(word)"), reply)
            expectEqual(machine.call("smismember k \(word) nothing \(word)"), "*3\r\n\(reply):0\r\n\(reply)")
        }
        machine.call("expire k 10")
        machine.pass(milliseconds: 10_001)
        // Expiry follows log time.
        machine.call("set other v")
        #expect(machine.call("sismember k 3") == ":0\r\n" && machine.call("smismember k 3 3") == "*2\r\n:0\r\n:0\r\n")
        machine.call("set k v")
        #expect(machine.call("sismember k v").hasPrefix("-WRONGTYPE") && machine.call("smismember k v").hasPrefix("-WRONGTYPE"))
        #expect(machine.call("sadd k v").hasPrefix("-WRONGTYPE") && machine.call("srem k v").hasPrefix("-WRONGTYPE"))
        #expect(machine.call("hdel k v").hasPrefix("-WRONGTYPE") && machine.call("rpushx k v").hasPrefix("-WRONGTYPE"))
        #expect(machine.call("lrem k 1 v").hasPrefix("-WRONGTYPE") && machine.call("get k") == "$1\r\nv\r\n")
    }

    /// SDIFF doesn't build a result set and SDIFFSTORE does. Compares them across all encodings and sizes.
    @Test(arguments: [UInt64(1), 2, 3]) func sdiffAgreesWithSdiffstore(seed: UInt64) {
        var random = RandomGenerator(seed: seed)
        for _ in 0..<60 {
            let machine = LogDriver()
            var sets: [Set<String>] = []
            for key in 0..<4 {
                var members: Set<String> = []
                let (range, isText) = (1 + random.index(below: random.chance(1, in: 2) ? 20 : 900), random.chance(1, in: 2))
                for _ in 0..<random.index(below: range) { members.insert((isText ? "m" : "") + "\(random.index(below: range))") }
                if !members.isEmpty { machine.call(["sadd", "k\(key)"] + members.sorted()) }
                sets.append(members)
            }
            for words in ["0 1", "1 0", "0 1 2 3", "3 2 1 0", "2", "1 1", "2 3 2", "0 9 1", "9 0"] {
                let numbers = words.split(separator: " ").compactMap { Int($0) }
                var expected = numbers.first.map { $0 < 4 ? sets[$0] : [] } ?? []
                for number in numbers.dropFirst() where number < 4 { expected.subtract(sets[number]) }
                let keys = numbers.map { "k\($0)" }
                for reply in [
                    machine.call(["sdiff"] + keys),
                    machine.call(["sdiffstore", "d"] + keys).isEmpty ? "" : machine.call("smembers d"),
                ] {
                    let lines = reply.split(separator: "\r\n")
                    expectEqual(lines.first, "*\(expected.count)")
                    expectEqual(Set(lines.dropFirst().filter { !$0.hasPrefix("$") }.map(String.init)), expected)
                }
            }
        }
    }

    /// Removing the last element deletes the key, but an open point-in-time view still contains it.
    @Test func openViewKeepsAKeyWhoseLastElementIsRemoved() throws {
        for (make, take, large) in [
            ("sadd k a", "srem k a", "sadd k"), ("hset k a 1", "hdel k a", "hset k"), ("rpush k a", "lrem k 1 a", "rpush k"),
            ("rpush k a", "lrem k -1 a", "rpush k"), ("rpush k a a", "lrem k 0 a", "lpush k"), ("sadd k 5", "srem k 5", "sadd k"),
        ] {
            let machine = LogDriver()
            machine.call(make)
            machine.call(large.split(separator: " ").map { $0 == "k" ? "big" : String($0) } + (0..<3_000).map { "x\($0)" })
            let twin = StateViewRun.twin(of: machine)
            let record = try #require(machine.machine.openView())
            machine.call(take)
            expectEqual(machine.call("exists k"), ":0\r\n", "\(take)")
            for number in 0..<40 {
                machine.call(take.replacing(" k ", with: " big ").replacing(" a", with: " x\(number * 2)"))
                machine.call("\(large.replacing(" k", with: " big")) y\(number) z\(number)")
            }
            machine.call(make)
            machine.call(take)
            let output = ByteBuffer()
            while !record.encode(into: output, budgetBytes: 1_000) {}
            let loaded = try EncodedState.load(output.view.array).get()
            #expect(record.digest == twin.machine.digest() && loaded.digest() == twin.machine.digest(), "\(take)")
            machine.checkInvariants()
        }
    }
}
