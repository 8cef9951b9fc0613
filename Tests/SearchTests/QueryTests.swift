import Base
import Testing

@testable import Search
@testable import TestSupport

@Suite struct QueryTests {
    @Test func tags() throws {
        try Cluster(
            "PREFIX 1 k SCHEMA t TAG INDEXMISSING INDEXEMPTY c TAG SEPARATOR ; CASESENSITIVE",
            ["k1": "t Red␣,␣dark␣blue c A;b,c", "k2": "t a-b,ÄRGER,-5", "k3": "t ''", "k4": "x 1", "other": "t red"]
        ).expect(
            #"""
            * → [4 k1 k2 k3 k4]
            @t:{RED} → [1 k1]
            @t:{ dark  blue | a\-b } → [2 k1 k2]
            @t:{"a-b"} → [1 k2]
            @t:{ärger} @t:{-5} → [1 k2]
            @t:{re*} | @t:{*ger} → [2 k1 k2]
            @t:{*k\ b*} → [1 k1]
            @t:{w'?e*'} → [1 k1]
            @t:{$p} ¦ PARAMS 2 p a-b → [1 k2]
            @t:{""} → [1 k3]
            @t:{'a-b' | ''} → [2 k2 k3]
            ismissing(@t) → [1 k4]
            -@t:{red} → [3 k2 k3 k4]
            @c:{a} → [0]
            @c:{A} @c:{b\,c} → [1 k1]
            @t:{$p} ¦ PARAMS 2 p a\-b → [1 k2]
            @t:{w'$p'} ¦ PARAMS 2 p ?rg* → [1 k2]
            @t:{'a\-b'} ¦ DIALECT 1 → [1 k2]
            @unknown:{red} ¦ DIALECT 1 → [0]
            -@unknown:{red} → error: Unknown field at offset 1 near unknown
            @t:red → error: Expected a TEXT field at offset 0 near t
            @t:{$p} ¦ PARAMS 2 p red DIALECT 1 → error: …parameters need DIALECT 2
            (@t:{red})=>{$weight: 2} → error: search does not support $weight without a word…
            * ~@t:{red} → error: search does not support `~` without a word…
            * ¦ INKEYS 2 k2 other → [1 k2]
            @t:{} → error: Syntax error at offset 4 near `}`: expected a tag
            @t:{a-b} → error: Syntax error at offset 5 near `-b}`…
            (@t:{red} → error: Syntax error at offset 9 at the end: expected `)`
            @t:{$p} → error: No such parameter `p` at offset 4
            @c:{""} → error: Use `INDEXEMPTY`…
            ismissing(@c) → error: 'ismissing' requires…
            """#)
    }

    @Test func numbersAndPositions() throws {
        try Cluster(
            "SCHEMA n NUMERIC p GEO",
            ["a": "n -0 p 13.4,52.5", "b": "n 1.5 p 2.35␣48.86", "c": "n inf", "d": "x 1", "bad": "n one", "far": "p 0,89"]
        ).expect(
            """
            * → [4 a b c d]
            @n:[0 1.5] → [2 a b]
            @n:[(0 +inf] → [2 b c]
            @n:[-inf, (inf] → [2 a b]
            @n:[2 1] → [0]
            @n:[1.5] → [1 b]
            @n>=1.5 @n<2 → [1 b]
            @n!=0 → [3 b c d]
            @n:[-$x ($x] ¦ PARAMS 2 x 1.5 → [1 a]
            * ¦ FILTER n (0 2 → [1 b]
            @p:[13.4 52.5 870 km] → [1 a]
            @p:[13.4 52.5 890 km] → [2 a b]
            * ¦ GEOFILTER p 2.35 48.86 1 ft → [1 b]
            @n:[1 x] → error: Syntax error at offset 6 near `x]`: expected a number
            @p:[0 0 1 yards] → error: Invalid GeoFilter unit…
            """)
    }

    @Test func text() throws {
        try Cluster(
            "SCHEMA t TEXT u TEXT NOSTEM",
            ["a": "t Running,␣the␣world!", "b": #"t run␣x\.y u worlds"#, "c": "u running␣world"]
        ).expect(
            options: "NOCONTENT DIALECT 2 SORTBY t",
            #"""
            runs → [2 a b]
            running → [3 a b c]
            running ¦ VERBATIM → [2 a c]
            "run" → [1 b]
            "running the world" → [2 a c]
            "world running" → [0]
            'running world' → [2 a c]
            world'running → [2 a c]
            @t:'' → error: Use `INDEXEMPTY`…
            @u:world → [1 c]
            world ¦ INFIELDS 1 t → [1 a]
            @t|u:wor* → [3 a b c]
            *lds | *unni* → [3 a b c]
            x\.y "x\.y" → [1 b]
            the → [0]
            $p ¦ PARAMS 2 p x\.y → [1 b]
            -$p ¦ PARAMS 2 p run DIALECT 1 → error: …parameters need DIALECT 2
            @t:* → error: Syntax error at offset 4…
            run AND world → [1 a]
            run ~world → [2 a b]
            %run% → error: search does not support fuzzy terms (offset 0)
            run ¦ SLOP 1 → error: search does not support SLOP
            """#)
    }

    @Test func aNumberIsOneWord() throws {
        try Cluster("SCHEMA t TEXT", ["a": "t covid-19", "b": "t covid", "c": #"t 3\.14␣\-5"#, "d": "t 14␣3␣2x"]).expect(
            "covid-19 → [0]\n3.14 → [1 c]\n-5 → [1 c]\n3 -(19) → [1 d]\n-2x → [3 a b c]")
    }

    @Test func aDeepPageReadsLittleContent() throws {
        let cluster = try Cluster("SCHEMA n NUMERIC t TEXT")
        for number in 0..<1200 { try cluster.set("k\(number)", "n \(number) t x") }
        cluster.expect(
            options: "SORTBY n LIMIT 900 1 RETURN 1 n", "* → [1200 k900 [n 900]]\nx ¦ WITHSCORES → [1200 k900 … [n 900]]")
        let request = try SearchRequest(arguments: words("* SORTBY n LIMIT 900 1 RETURN 1 n"))
        var (shared, counts): ([UInt8], [Int]) = ([], [])
        for round in 0..<3 {
            // The page moves too far for the second round.
            for number in 0..<(round == 1 ? 200 : 0) { try cluster.set("k\(number)", nil) }
            let parts = try cluster.parts.map { try $0.searcher().part(request, shared: shared, mathematics, bytesMax: 1 << 30) }
            counts.append(
                parts.reduce(0) {
                    if case .result(_, let result) = $1.content { $0 + result.rows.count { $0.content != nil } } else { $0 }
                })
            switch MergedParts(parts, asked: shared) {
            case .askAgain(let next): shared = next
            case .complete(let part): expectEqual(reply(.two, part.write), "[1000 k1100 [n 1100]]")
            case .mixed: Issue.record("mixed")
            }
        }
        expectEqual(counts, [0, 257, 1000])
    }

    @Test func dialectsDifferInPrecedence() throws {
        let cluster = try Cluster("SCHEMA t TEXT u TEXT", ["1": "t x␣y", "2": "t z", "3": "t y", "4": "t x u y"])
        cluster.expect(options: "NOCONTENT SORTBY t", "x y | z → [2 4 1]\n-x y → [2 3 2]\n@t:x y → [1 1]")
        cluster.expect(options: "NOCONTENT SORTBY t DIALECT 2", "x y | z → [3 4 1 2]\n-x y → [1 3]\n@t:x y → [2 4 1]")
    }

    /// For `x`: idf = ln(1 + 1.5 / 2.5), and the average length is 2.
    @Test func scoresFollowBM25() throws {
        try Cluster("SCHEMA t TEXT u TEXT WEIGHT 3", ["a": "t x␣y", "b": "t y␣z u x", "c": "t z"]).expect(
            options: "NOCONTENT WITHSCORES SCORER BM25STD DIALECT 2",
            """
            x → [2 b 0.667101… a 0.470003…]
            (x)=>{$weight: 2} ¦ LIMIT 1 1 → [2 a 0.940007…]
            """)
    }

    @Test func vectors() throws {
        func cluster(_ metric: String) throws -> Cluster {
            try Cluster(
                "SCHEMA n NUMERIC v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC \(metric)",
                ["a": "n 1 v <3,4>", "b": "n 2 v <1,0>", "c": "n 3 v <0,0.1>", "d": "n 4", "short": "v <1>", "nan": "v <1,x>"])
        }
        let options = "DIALECT 2 PARAMS 2 q <1,0> RETURN 1 d"
        try cluster("L2").expect(
            options: options,
            """
            *=>[KNN 9 @v $q AS d] → [3 b [d 0] c [d 1.00999999046] a [d 20]]
            *=>[KNN 2 @v $q EF_RUNTIME 5]=>{$YIELD_DISTANCE_AS: d} ¦ SORTBY n DESC LIMIT 0 1 → [2 c [d 1.00999999046]]
            (-@n:[2 3])=>[KNN 1 @v $q] ¦ RETURN 1 __v_score → [1 a [__v_score 20]]
            *=>[KNN 2 @v $q] ¦ LIMIT 0 0 → [2]
            @v:[VECTOR_RANGE 2 $q]=>{$YIELD_DISTANCE_AS: d} | @n:[4] ¦ SORTBY d DESC → [3 c [d 1.00999999046] b [d 0] d []]
            *=>[KNN 1 @v $w] ¦ PARAMS 2 w <1> → error: query vector blob size (4) does not match index's expected size (8)
            *=>[KNN 1 @n $q] → error: `n` is not a vector field
            """)
        try cluster("IP").expect(options: options, "*=>[KNN 2 @v $q AS d] → [2 a [d -2] b [d 0]]")
        try cluster("COSINE").expect(options: options, "*=>[KNN 3 @v $q AS d] → [3 b [d 0] a [d 0.40000000596] c [d 1]]")
        try cluster("COSINE").expect(
            options: "DIALECT 2 RETURN 1 d",
            "*=>[KNN 1 @v $q AS d] ¦ PARAMS 2 q <1e30,0> → [1 b [d 0]]\n*=>[KNN 1 @v $q AS d] ¦ PARAMS 2 q <1e-30,0> → [1 b [d 0]]"
        )
    }

    @Test func allElementTypesMeanTheSameNumbers() throws {
        let blobs: [(String, [UInt8])] = [
            ("FLOAT16", [0, 0xC0, 0, 0x42]), ("BFLOAT16", [0, 0xC0, 0x40, 0x40]), ("INT8", [0xFE, 3]),
            ("FLOAT64", [0, 0, 0, 0, 0, 0, 0, 0xC0, 0, 0, 0, 0, 0, 0, 8, 0x40]),
        ]
        for (type, blob) in blobs {
            let cluster = try Cluster(
                "ON JSON SCHEMA $.v AS v VECTOR FLAT 6 TYPE \(type) DIM 2 DISTANCE_METRIC L2", ["a": #"{"v":[1,7]}"#])
            expectEqual(
                cluster.search([bytes("*=>[KNN 1 @v $q AS d]")] + words("RETURN 1 d DIALECT 2 PARAMS 2 q") + [blob]),
                "[1 a [d 25]]")
        }
    }

    @Test func jsonValues() throws {
        try Cluster(
            "ON JSON SCHEMA $.g AS g TAG INDEXMISSING $.n AS n NUMERIC $.t[*] AS t TEXT",
            [
                "a": #"{"g":["x,y",true],"n":[1.0,5],"t":["p q","r"],"o":{"z":null}}"#, "b": #"{"g":null,"n":1.0}"#,
                "number": #"{"g":1}"#, "string": #"{"n":"1"}"#, "hash": "g x",
            ]
        ).expect(
            options: "DIALECT 2",
            #"""
            @g:{x\,y} @g:{true} @n:[5] "p q" ¦ NOCONTENT → [1 a]
            "q r" → [0]
            ismissing(@g) ¦ SORTBY n → [1 b [n 1 $ {"g":null,"n":1.0}]]
            * ¦ RETURN 9 t $.o $.o.z $.g[1] AS yes $.none none n → [2 a [t p q $.o {"z":null} $.o.z nil yes 1 n [1.0,5]] b [n 1]]
            r ¦ RETURN 1 t DIALECT 3 → [1 a [t ["p q","r"]]]
            """#)
    }

    @Test func orderAndPages() throws {
        let cluster = try Cluster(
            "SCHEMA s TAG SORTABLE s AS raw TAG n NUMERIC", ["1": "s b n 10", "2": "s C n 9", "3": "x 1", "4": "s a n 9"])
        cluster.expect(
            """
            * ¦ SORTBY s → [4 4 1 2 3]
            * ¦ SORTBY raw → [4 2 4 1 3]
            * ¦ SORTBY n DESC → [4 1 2 4 3]
            * ¦ SORTBY n LIMIT 1 2 → [4 4 1]
            * ¦ LIMIT 0 0 → [4]
            * ¦ SORTBY s LIMIT 2 2 WITHSORTKEYS → [4 2 $c 3 nil]
            * ¦ SORTBY n LIMIT 0 1 WITHSORTKEYS → [4 2 #9]
            * ¦ SORTBY x → error: Property `x` not loaded nor in schema
            * ¦ LIMIT 1 1000000 → error: LIMIT exceeds maximum of 1000000
            """)
        cluster.expect(options: "LIMIT 0 1", "* ¦ SORTBY n → [4 2 [n 9 s C]]\n* ¦ RETURN 1 __key → [4 1 [__key 1]]")
        try Cluster("SCHEMA low AS name TAG", ["a": "name Bob low bob"]).expect(
            options: "SORTBY name", "* → [1 a [name Bob low bob]]")
        try Cluster("ON JSON SCHEMA $.n AS n TAG SORTABLE", ["a": #"{"n":"a"}"#, "b": #"{"n":"C"}"#]).expect(
            "* ¦ SORTBY n → [2 b a]")
        let result = try cluster.whole.searcher().search(
            SearchRequest(arguments: words("@s:{c} WITHSCORES RETURN 1 s")), mathematics, bytesMax: 1000)
        expectEqual(
            reply(.three, result.write),
            "{attributes:[] total_results:1 format:STRING results:[{id:2 score:0.0 extra_attributes:{s:C} values:[]}] warning:[]}"
        )
    }

    @Test func theReportNamesAKeyThatIsLeftOut() throws {
        let shard = try Cluster("SCHEMA t TAG n NUMERIC", ["a": "t x n one", "b": "n two", "c": "n 3"]).whole
        func report() -> [String] { [reply(.two, shard.searcher().describe().write)] }
        shard.hidden = [bytes("a")]
        expectLines(
            report(), "…[indexing failures 1 last indexing error unsuitable value in the field n last indexing error key b]…")
        try shard.set("b", "n 2")
        expectLines(report(), "…[indexing failures 0 last indexing error N/A last indexing error key N/A]…")
    }

    @Test func definitions() throws {
        let refused: KeyValuePairs<String, String> = [
            "PREFIX 1 a": "No schema found", "SCHEMA": "Fields arguments are missing", "SCHEMA a TAG a TEXT": "Duplicate field…",
            "SCHEMA a LIST": "Invalid field type…", "FILTER x SCHEMA a TAG": "search does not support FILTER",
            "LANGUAGE german SCHEMA a TEXT": "search does not support the language 'german'",
            "PREFIX 9 a SCHEMA a TAG": "PREFIX takes…",
            "PREFIX 257\(String(repeating: " a", count: 257)) SCHEMA a TAG": "…256 prefixes",
            "ON JSON SCHEMA $.[ TAG": "invalid JSON path…", "SCHEMA v VECTOR FLAT 2 DIM 2": "a vector field needs…",
        ]
        for (create, error) in refused {
            expectLines([reply { _ in _ = try IndexDefinition(arguments: words(create)) }], "error: " + error)
        }
        var definition = try IndexDefinition(arguments: words("PREFIX 1 p: SCHEMA a TAG"))
        try definition.addFields(words("sortable AS b TEXT NOSTEM"))
        let shard = Shard(try IndexDefinition(encoded: definition.encoded))
        try shard.set("p:1", "a x")
        expectLines(
            [reply(.two, shard.searcher().describe().write)],
            "[index_name i index_options [] index_definition [key_type HASH prefixes [p:] default_score 1] attributes "
                + "[[identifier a attribute a type TAG SEPARATOR ,] [identifier sortable attribute b type TEXT WEIGHT 1 NOSTEM]] "
                + "num_docs 1 hash_indexing_failures 0 indexing 0 percent_indexed 1 …]")
    }
}
