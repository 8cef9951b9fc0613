import Base
import JSON
import Testing

@testable import TestSupport

/// A naive document.
private enum Model {
    case number(Int)
    case string(String)
    case null
    case array([Model])
    case object([(name: String, value: Model)])

    var text: String {
        switch self {
        case .number(let value): String(value)
        case .string(let value): "\"\(value)\""
        case .null: "null"
        case .array(let elements): "[" + elements.map(\.text).joined(separator: ",") + "]"
        case .object(let members): "{" + members.map { "\"\($0.name)\":\($0.value.text)" }.joined(separator: ",") + "}"
        }
    }

    /// A value with about `size` values in it. Sizes and names lie on both sides of the encodings' thresholds.
    init(size: Int, _ random: inout RandomGenerator) {
        let count: Int = random.chance(1, in: 2) ? size : min(size, 1 + random.index(below: 4))
        switch size <= 1 ? random.index(below: 8) : 8 + random.index(below: 2) {
        case 0: self = .null
        case 1, 2: self = .string(String(repeating: "s", count: random.index(below: random.chance(1, in: 40) ? 2000 : 20)))
        case 8: self = .array((0..<count).map { _ in Model(size: size / count - 1, &random) })
        case 9:
            let prefix: String = String(repeating: "k", count: count < 5 && random.chance(1, in: 20) ? 1100 : 1)
            self = .object((0..<count).map { ("\(prefix)\($0)", Model(size: size / count - 1, &random)) })
        default: self = .number(random.index(below: 1 << random.index(below: 40)))
        }
    }

    mutating func merge(_ patch: Model) {
        guard case .object(let changes) = patch else {
            self = patch
            return
        }
        var members: [(name: String, value: Model)] = if case .object(let members) = self { members } else { [] }
        for (name, change) in changes {
            let position: Int = members.firstIndex { $0.name == name } ?? members.count
            if position == members.count { members.append((name, .null)) }
            if case .null = change {
                members.swapAt(position, members.count - 1)
                members.removeLast()
            } else {
                members[position].value.merge(change)
            }
        }
        self = .object(members)
    }

    /// Makes a random change at or below `path`, and returns the command that does the same.
    mutating func change(at path: String, _ random: inout RandomGenerator) -> String {
        let value: Model = Model(size: random.chance(1, in: 4) ? random.index(below: 300) : 1, &random)
        let choice: Int = random.index(below: 12)
        switch self {
        case .array(var elements) where !elements.isEmpty:
            defer { self = .array(elements) }
            let position: Int = random.index(below: elements.count)
            let end: Int = position + 1 + random.index(below: elements.count - position)
            switch choice {
            case 0, 1:
                elements.insert(contentsOf: [value, .null], at: end)
                return "insert \(path) \(end) \(value.text) null"
            case 2:
                elements.remove(at: position)
                return "pop \(path) \(position)"
            case 3:
                let last: Int = elements.count - 1 - position / 8
                elements = Array(elements[(position / 8)...last])
                return "trim \(path) \(position / 8) \(last)"
            case 4:
                elements.removeSubrange(position..<min(end, position + 150))
                return "del \(path)[\(position):\(min(end, position + 150))]"
            case 5:
                for index in stride(from: position, to: end, by: 40) { elements[index] = .number(7) }
                return "set \(path)[\(position):\(end):40] 7"
            case 6:
                for index in stride(from: position, to: end, by: 7).reversed() { elements.remove(at: index) }
                return "del \(path)[\(position):\(end):7]"
            default: return elements[position].change(at: "\(path)[\(position)]", &random)
            }
        case .object(var members) where !members.isEmpty && choice > 0:
            defer { self = .object(members) }
            let position: Int = random.index(below: members.count)
            let member: String = "\(path).\(members[position].name)"
            switch choice {
            case 1, 2:
                members.append(("n\(random.next())", value))
                return "set \(path).\(members[members.count - 1].name) \(value.text)"
            case 3, 4:
                members.swapAt(position, members.count - 1)
                members.removeLast()
                return "del \(member)"
            case 5:
                let added: [(name: String, value: Model)] = [
                    ("n\(random.next())", .number(1)), ("o\(random.next())", .number(2)),
                ]
                let removed: [(name: String, value: Model)] = [(members[position].name, .null)]
                let patch: Model = .object(removed + added + (position > 0 ? [(members[0].name, .null)] : []))
                merge(patch)
                if case .object(let merged) = self { members = merged }
                return "merge \(path) \(patch.text)"
            default: return members[position].value.change(at: member, &random)
            }
        case .number(let number) where choice < 6:
            self = .number(number - 1000)
            return "add \(path) -1000"
        case .string(let string) where choice < 9:
            let suffix: String = String(repeating: "t", count: random.index(below: 3000))
            self = .string(string + suffix)
            return "strappend \(path) \"\(suffix)\""
        default:
            merge(value)
            return "merge \(path) \(value.text)"
        }
    }
}

@Suite struct JSONModelTests {
    @Test func randomChangesMatchANaiveTree() throws { for seed in 1...4 { try run(seed: UInt64(seed), size: 400, changes: 60) } }

    @Test(.long) func manyRandomChangesMatchANaiveTree() throws {
        for seed in 5...16 { try run(seed: UInt64(seed), size: seed % 3 == 0 ? 6000 : 200, changes: 200) }
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>, [false, true]) func aCopyFollowsRandomChanges(seed: UInt64, realigns: Bool)
        throws
    {
        try copyWhileChanging(seed: seed, realigns: realigns)
    }

    @Test(.long, arguments: 7...60 as ClosedRange<UInt64>) func manyCopiesFollowRandomChanges(seed: UInt64) throws {
        try copyWhileChanging(seed: seed, realigns: seed % 4 != 0)
    }

    private func copyWhileChanging(seed: UInt64, realigns: Bool) throws {
        var random: RandomGenerator = RandomGenerator(seed: seed)
        var model: Model = .array([Model(size: 300, &random), Model(size: 300, &random), Model(size: 300, &random)])
        var document: JSONDocument = try parse(model.text)
        var (copy, cursor, isDone): (JSONDocument, JSONCopyCursor, Bool) = (JSONDocument(), JSONCopyCursor(.empty), false)
        func apply(_ splice: [UInt8]) throws {
            var (damaged, other): ([UInt8], JSONDocument) = (splice, copy)
            damaged[random.index(below: min(splice.count, 12))] = UInt8(random.index(below: 40))
            if (try? damaged.withView { try other.apply(splice: $0, seed: 2) }) != nil { other._checkInvariants() }
            try splice.withView { try copy.apply(splice: $0, seed: 2) }
        }
        func splices(from old: JSONDocument, to new: JSONDocument) -> [[UInt8]] {
            var all: [[UInt8]] = []
            _ = old.forEachSplice(to: new, realigns: realigns) { splice in
                all.append(encodedBytes(splice.append))
                return true
            }
            return all
        }
        for step in 0..<1000 where step < 50 || !isDone {
            if !isDone {
                let (output, bytesMax): (ByteBuffer, Int) = (ByteBuffer(), step < 50 ? 1 + random.index(below: 600) : 5000)
                isDone = cursor.appendNext(of: document, bytesMax: bytesMax, to: output) { _ in true } == false
                if !isDone { try apply(output.view.array) }
                cursor = cursor.encoded.withView(JSONCopyCursor.init)
            }
            let old: JSONDocument = document
            // JSON.MSET makes several changes at once.
            for _ in 0..<(step >= 50 ? 0 : step % 5 == 4 ? 4 : 1) { try document.run(model.change(at: "$", &random)) }
            var needed: [[UInt8]] = []
            let isFollowed: Bool = old.forEachSplice(to: document, realigns: realigns) { change in
                if let splice = isDone ? change : cursor.follow(change) { needed.append(encodedBytes(splice.append)) }
                return true
            }
            // A flat root has no splices, so each change sends it again.
            if isFollowed || old.sharesContent(with: document) {
                try needed.forEach(apply)
            } else {
                let isLarge: Bool = old.compactEncoding == nil && document.compactEncoding == nil
                #expect(!(realigns && isLarge && old.root.isContainer && old.root.type == document.root.type), "step \(step)")
                (cursor, isDone) = (JSONCopyCursor(.empty), false)
            }
            if isDone { try #require(copy.encoding == document.encoding, "step \(step)") }
            if step % 10 != 0 { continue }
            // A replica's pages may differ, and share nothing.
            let loaded: JSONDocument = try JSONDocument(loading: old.encoding, sliceBytes: 1000)
            #expect(splices(from: loaded, to: document) == splices(from: old, to: document), "step \(step)")
        }
        #expect(isDone)
        copy._checkInvariants()
    }

    @Test(arguments: [
        "add $.map.k700 1", "set $.map.new 1", "del $.map.k3", "insert $.list 5 1", "pop $.list 0", "trim $.list 9 -1",
        "strappend $.text \"é\"", "set $.list[0:2000:500] 7", #"merge $.map {"k3":null,"new":1}"#,
        #"merge $.map {"k9":null,"k3":null,"a":1,"b":2}"#, "trim $.list 9 -9", "del $.list[5,900,1500]",
        "del $.list[?(@<3||@>1990)]",
        "del $..[4]", "trim $.bits 901 -1",
    ])
    func aSmallChangeHasSmallSplices(command: String) throws {
        let (map, text): (String, String) = (list(2000) { "\"k\($0)\":\($0)" }, String(repeating: "€", count: 5000))
        let (numbers, bits): (String, String) = (list(2000) { "\($0)" }, list(2000) { "\($0.nonzeroBitCount % 2)" })
        let old: JSONDocument = try parse(#"{"map":{\#(map)},"list":[\#(numbers)],"bits":[\#(bits)],"text":"\#(text)"}"#)
        var (new, copy, cursor): (JSONDocument, JSONDocument, JSONCopyCursor) = (old, JSONDocument(), JSONCopyCursor(.empty))
        let output: ByteBuffer = ByteBuffer()
        while cursor.appendNext(of: old, bytesMax: 1000, to: output, admits: { _ in true }) == true {
            #expect(output.count < 1020)
            try copy.apply(splice: output.view, seed: 1)
            output.removeAll()
        }
        try new.run(command)
        var splices: [[UInt8]] = []
        let isFollowed: Bool = old.forEachSplice(to: new, realigns: true) { splice in
            splices.append(encodedBytes(splice.append))
            return true
        }
        for splice in splices { try splice.withView { try copy.apply(splice: $0, seed: 1) } }
        #expect(isFollowed && copy.encoding == new.encoding && (1..<60).contains(splices.joined().count))
    }

    private func run(seed: UInt64, size: Int, changes: Int) throws {
        var random: RandomGenerator = RandomGenerator(seed: seed)
        var model: Model = .array([Model(size: size, &random), Model(size: size, &random)])
        var document: JSONDocument = try parse(model.text)
        var copies: [(document: JSONDocument, text: String)] = []
        for step in 0..<changes {
            let command: String = model.change(at: "$", &random)
            let context: JSONContext = JSONContext(seed: seed)
            var replica: JSONDocument? = step % 10 == 0 ? try JSONDocument(loading: document.encoding, sliceBytes: 1000) : nil
            let result: String = try document.run(command, context)
            let text: String = model.text
            guard document.text == text else { return expectEqual(String(command.prefix(200)), "", "seed \(seed), step \(step)") }
            if replica == nil { continue }
            // A replica that has loaded the document has other pages, but must behave the same.
            let other: JSONContext = JSONContext(seed: 0)
            expectEqual(try replica?.run(command, other), result)
            expectEqual(other.steps, context.steps)
            expectEqual(replica?.digest(seed: 1), document.digest(seed: 1))
            document._checkInvariants()
            copies.append((document, text))
        }
        for copy in copies { expectEqual(copy.document.text == copy.text, true, "seed \(seed)") }
    }
}
