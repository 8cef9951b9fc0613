import Base
import Testing

@testable import Search
@testable import TestSupport

/// Documents and queries from a small vocabulary, so that conditions often match.
private struct Generator {
    static let schema =
        "PREFIX 1 k SCHEMA g TAG INDEXMISSING INDEXEMPTY n NUMERIC t TEXT SORTABLE u TEXT NOSTEM WEIGHT 2 p GEO "
        + "v VECTOR FLAT 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2"

    var random: RandomGenerator

    mutating func pick(_ choices: String) -> String {
        let all = choices.split(separator: " ")
        return String(all[random.index(below: all.count)])
    }

    mutating func word() -> String { pick("run runs running runner Run world worlds word the x ab abc abcd abcde Äb äb") }
    mutating func number() -> String { pick("-inf -2.5 -1 -0 0 1e-300 1 2 3 1e18 inf") }
    mutating func list(_ separator: String, _ element: (inout Generator) -> String) -> String {
        (0...random.index(below: 3)).map { _ in element(&self) }.joined(separator: separator)
    }

    mutating func document() -> String {
        let fields = [
            "g " + list(",") { $0.pick("\($0.word()) '' ␣") }, "n " + pick("\(number()) \(number()) \(number()) 1 bad"),
            "t " + list("␣") { $0.word() }, "u " + list(".") { $0.word() }, "p \(pick("0 1 179 -179")),\(pick("0 1 -1 85"))",
            "v <\(pick("0 1 2")),\(pick("0 1 -3"))>",
        ]
        return (["other 1"] + fields.filter { _ in random.chance(3, in: 4) }).joined(separator: " ")
    }

    mutating func pattern() -> String { pick("% % % %* *% *%*").replacing("%", with: word()) }

    mutating func condition(depth: Int) -> String {
        switch random.index(below: depth == 0 ? 8 : 13) {
        case 0, 1: "@g:{" + list("|") { $0.pattern() } + "}"
        case 2: "@n:[\(pick("( +"))\(number()) \(pick("( +"))\(number())]".replacing("+", with: "")
        case 3: pattern()
        case 4: "@\(pick("t u t|u")):" + pattern()
        case 5: "\"" + list(" ") { $0.word() } + "\""
        case 6: "@p:[\(pick("0 1 180")) \(pick("0 1 84")) \(pick("0 111.2 111.3 160 9000")) km]"
        case 7: pick("ismissing(@g) @g:{\"\"} @v:[VECTOR_RANGE␣2␣$q] @n>0 w'r?n*'").replacing("␣", with: " ")
        case 8: pick("- - ~") + condition(depth: depth - 1)
        case 9, 10: "(" + list(" ") { $0.condition(depth: depth - 1) } + ")"
        default: "(" + list(" | ") { $0.condition(depth: depth - 1) } + ")"
        }
    }

    mutating func request() -> [[UInt8]] {
        let text = condition(depth: 2) + (random.chance(1, in: 5) ? "=>[KNN \(pick("1 3 30")) @v $q]" : "")
        var options = "PARAMS 2 q <1,1> DIALECT \(pick("1 2 2 2 3")) LIMIT \(pick("0 0 2")) \(pick("0 1 5 100"))"
        if random.chance(1, in: 2) { options += " SORTBY \(pick("g n t u")) \(pick("ASC DESC"))" }
        return [bytes(text)] + words(options + " " + pick("NOCONTENT WITHSCORES VERBATIM"))
    }
}

@Suite struct GeneratedTests {
    @Test(arguments: 1...4) func theIndexAndTheShardsAgreeWithTheScan(seed: Int) throws {
        var generator = Generator(random: RandomGenerator(seed: UInt64(seed)))
        let cluster = try Cluster(Generator.schema)
        var nonEmpty = 0
        for round in 0..<150 {
            for _ in 0..<(round % 50 == 0 ? 60 : 3) {
                let key = generator.pick("k k k k x") + "\(generator.random.index(below: 40))"
                try cluster.set(key, generator.random.chance(1, in: 6) ? nil : generator.document())
                let (isHidden, steps) = (
                    round % 20 > 14 && generator.random.chance(1, in: 2), generator.random.index(below: 2000)
                )
                for shard in cluster.shards(of: key) {
                    if isHidden { shard.hidden.insert(bytes(key)) }
                    if steps < 500 { shard.indexes.work(steps: steps, shard) }
                }
            }
            for shard in cluster.parts + [cluster.whole] {
                if round % 20 == 0 { shard.hidden = [] }
                if round % 50 == 49 { shard.indexes.willChangeAllKeys() }
            }
            let result = cluster.search(generator.request())
            if !result.hasPrefix("error") && result != "[0]" { nonEmpty += 1 }
        }
        #expect(nonEmpty > 75)
    }

    /// A damaged query gets a result or an error, and a syntax error names a position inside it.
    @Test(arguments: 1...4) func theParserSurvivesDamagedQueries(seed: Int) throws {
        var generator = Generator(random: RandomGenerator(seed: UInt64(seed)))
        let shard = Shard(try IndexDefinition(arguments: words(Generator.schema)))
        for number in 0..<3 { try shard.set("k\(number)", generator.document()) }
        let pieces =
            words(#"( ) [ ] { } | - ~ @ : ; " ' \ * % $ $q => =>{$weight: w' , . ␣ KNN AS inf 1e999 == ismissing("#) + [
                [0], [0xFF],
            ]
        var (errors, results) = (0, 0)
        for _ in 0..<1500 {
            var request = generator.request()
            for _ in 0...generator.random.index(below: 2) {
                let start = generator.random.index(below: request[0].count + 1)
                let end = min(request[0].count, start + Int(generator.pick("0 0 1 3 99"))!)
                request[0][start..<end] =
                    generator.random.chance(1, in: 4) ? [] : pieces[generator.random.index(below: pieces.count)][...]
            }
            let result = shard.search(request)
            if result.hasPrefix("[") { results += 1 } else { errors += 1 }
            expectEqual(result.hasPrefix("[") || result.hasPrefix("error: "), true, "\(request[0].shown)")
            if result.hasPrefix("error: Syntax error") {
                expectEqual(Int(result.split(separator: " ")[5]) ?? .max <= request[0].count, true, "\(result)")
            }
        }
        #expect(errors > 300 && results > 300)
    }

    @Test func damagedPartsAreRefusedOrHarmless() throws {
        var generator = Generator(random: RandomGenerator(seed: 1))
        let shard = Shard(try IndexDefinition(arguments: words(Generator.schema)))
        for number in 0..<4 { try shard.set("k\(number)", generator.document()) }
        let request = try SearchRequest(arguments: words("* SORTBY t"))
        let parts = [
            try shard.searcher().part(request, shared: [], mathematics, bytesMax: 1 << 20),
            ShardPart(shard.searcher().describe()),
        ]
        for encoded in parts.map(\.encoded) {
            for position in encoded.indices {
                expectEqual(Array(encoded[..<position]).withView { ShardPart($0) }, nil)
                var damaged = encoded
                damaged[position] ^= UInt8(1 + generator.random.index(below: 255))
                guard let part = damaged.withView({ ShardPart($0) }), case .complete(let merged) = MergedParts([part, part])
                else { continue }
                expectEqual(reply(.two, merged.write) == "not one reply", false)
            }
        }
    }

    /// The tree gets three levels, and loses them again.
    @Test func scatteredDeletionsFreeThePostings() throws {
        let postings = Postings()
        let order = (0..<20_000).map { UInt32($0 * 7_919 % 20_000) }
        for number in order { postings.insert(UInt64(number / 3), number) }
        #expect((1_500...6_000).contains(postings.estimate(1_000...1_999)) && postings.estimate(5...5) < 8)
        let full = postings.memoryBytes
        for number in order where number % 50 != 0 { postings.remove(UInt64(number / 3), number) }
        var found: [UInt32] = []
        try postings.forEach(in: 0...UInt64.max) { found.append($0) }
        expectEqual(found, order.filter { $0 % 50 == 0 }.sorted())
        #expect(postings.memoryBytes < full / 8)
        for number in found { postings.remove(UInt64(number / 3), number) }
        expectEqual(postings.memoryBytes, 0)
    }

    @Test func aKeyReachesTheOwnersOfItsPrefixes() {
        var random = RandomGenerator(seed: 1)
        func draw() -> [UInt8] { (0..<random.index(below: 5)).map { _ in UInt8(random.index(below: 3)) } }
        for _ in 0..<200 {
            let prefixes = (0..<random.index(below: 8)).map { _ in [draw(), draw() + [1]] }
            let (table, key) = (PrefixTable(prefixes), draw())
            var found: [Int] = []
            key.withView { table.forEachOwner(of: $0) { found.append($0) } }
            expectEqual(found.sorted(), prefixes.indices.filter { prefixes[$0].contains(where: key.starts) })
        }
    }

    @Test func postingsAreAnOrderedSet() throws {
        var (random, model) = (RandomGenerator(seed: 1), Set<UInt64>())
        let postings = Postings()
        for step in 0..<24000 {
            let pair = random.next(below: 3000)
            if random.chance(step % 12000 < 3000 ? 9 : 0, in: 10) {
                model.insert(pair)
                postings.insert((pair / 10) << 30, UInt32(pair % 10))
            } else {
                // Neighbours go together, so that leaves become empty.
                for removed in pair..<pair + 3 where model.remove(removed) != nil {
                    postings.remove((removed / 10) << 30, UInt32(removed % 10))
                }
            }
            if step % 200 != 0 { continue }
            let (low, high) = (random.next(below: 150), 150 + random.next(below: 150))
            var found: [UInt32] = []
            try postings.forEach(in: (low << 30)...(high << 30)) { found.append($0) }
            expectEqual(found, model.filter { (low...high).contains($0 / 10) }.sorted().map { UInt32($0 % 10) })
        }
    }
}
