import Base
import RESP

/// The rule that recognizes an intended difference from Redis. docs/reference/differences.md documents it under the same name,
/// and a test compares the two lists.
package struct KnownDifference: Sendable {
    /// A command with both replies.
    struct Case {
        var step: Step
        var ours: ReplyNode
        var theirs: ReplyNode
        var before: Observed
        /// The steps of the sequence up to this one.
        var history: ArraySlice<Step>

        func integer(at position: Int) -> Int64? { step.words.dropFirst(position).first?.withView { parseInteger($0) } }
    }

    package var name: String
    /// The commands that it applies to, named as in COMMAND. Empty means any command.
    package var commands: [String]
    /// Whether it is a difference between versions of Redis, of which Coracle implements 7.2.
    package var isOfVersions: Bool
    /// Whether Redis 7.2 has removed it. Newer servers must then reply exactly as Coracle does.
    var isOfRedis70: Bool
    /// The newer servers that it is limited to. Empty means that it applies against any server.
    package var peers: [NewerPeer]
    /// Whether the two sides may hold different data afterwards, which ends the sequence.
    package var endsSequence: Bool
    /// Recognizes the difference. Nil if it concerns part of a reply, so that the code that compares that part names it, or if
    /// the generators avoid it.
    var applies: (@Sendable (Case) -> Bool)?

    init(
        _ name: String, _ commands: [String], isOfVersions: Bool = false, isOfRedis70: Bool = false, peers: [NewerPeer] = [],
        endsSequence: Bool = false,
        applies: (@Sendable (Case) -> Bool)? = nil
    ) {
        self.name = name
        self.commands = commands
        self.isOfVersions = isOfVersions || isOfRedis70
        self.isOfRedis70 = isOfRedis70
        self.peers = peers
        self.endsSequence = endsSequence
        self.applies = applies
    }

    /// All known differences.
    package static let all: [KnownDifference] = ofAnyPeer + ofNewerPeers

    private static let ofAnyPeer: [KnownDifference] = [
        KnownDifference("random-count-limit", ["srandmember", "hrandfield", "zrandmember"]) {
            $0.ours.text.starts(with: "ERR count is out of range".word) && $0.integer(at: 2) ?? 0 < -(1 << 24)
        },
        KnownDifference("lex-mixed-scores", lexical, endsSequence: true) {
            isLexical($0.step) && !$0.ours.isError && !$0.theirs.isError && $0.before.contents.map(hasMixedScores) == true
        },
        KnownDifference("lpos-rank-minimum", ["lpos"]) {
            $0.ours.text.starts(with: "ERR value is out of range".word)
                && zip($0.step.words, $0.step.words.dropFirst()).contains {
                    $0.lowercasedText == "rank" && $1 == "\(Int64.min)".word
                }
        },
        KnownDifference("object-refcount", ["object|refcount"]) {
            let value: Int64? = $0.before.contents?.text.withView { parseInteger($0) }
            return $0.ours.integer == Int64(Int32.max) && $0.theirs.integer == 1 && (0...9999).contains(value ?? -1)
        },
        KnownDifference("dbsize-expired", ["dbsize"]),
        KnownDifference("hyperloglog-cache", ["get"]) {
            let (ours, theirs) = ($0.ours.text, $0.theirs.text)
            guard ours.count == theirs.count, ours.count >= 16, ours.starts(with: "HYLL".word) else { return false }
            return ours.prefix(8) == theirs.prefix(8) && ours.dropFirst(16) == theirs.dropFirst(16)
        },
        KnownDifference("negative-zero", scoring + ["zrank", "zrevrank", "zscan"]),
        KnownDifference("zscan-score-text", ["zscan"]),
        KnownDifference("double-text", scoring, isOfRedis70: true),
        KnownDifference("listpack-encodings", ["object|encoding"], isOfRedis70: true) {
            $0.ours.text == "listpack".word
                && ($0.before.type == "list" && $0.theirs.text == "quicklist".word
                    || $0.before.type == "set" && $0.theirs.text == "hashtable".word)
        },
        KnownDifference("size-hints", ["object|encoding"], isOfRedis70: true) {
            $0.before.type == "set" && $0.theirs.text == "intset".word
                && ["hashtable".word, "listpack".word].contains($0.ours.text)
                || $0.before.type == "zset" && $0.theirs.text == "listpack".word && $0.ours.text == "skiplist".word
        },
        KnownDifference("sort-converts", ["object|encoding"]) {
            $0.before.type == "zset" && $0.theirs.text == "skiplist".word && $0.ours.text == "listpack".word
                && $0.history.contains { $0.name == "sort" || $0.name == "sort_ro" }
        },
        KnownDifference("sort-stale-range-error", ["sort", "sort_ro"], endsSequence: true) {
            !$0.ours.isError && $0.theirs.text == "ERR One or more scores can't be converted into double".word
                && SortOrder($0.step, $0.before)?.hasOnlyNumbers == true
        },
        KnownDifference("sort-zero-bytes", ["sort", "sort_ro"]) {
            SortOrder($0.step, $0.before)?.differsByZeroBytes($0.ours, $0.theirs) == true
        },
        KnownDifference("restore-deadline-overflow", ["restore"], endsSequence: true) {
            // Redis goes on to check the payload. No clock is past the year 2096.
            $0.ours.text == "ERR invalid expire time in 'restore' command".word
                && ($0.theirs.text == "OK".word || $0.theirs.text.starts(with: "ERR DUMP payload".word))
                && $0.integer(at: 2) ?? 0 > .max - 4_000_000_000_000 && !$0.step.has("absttl")
        },
        KnownDifference("geo-ties", searches),
        KnownDifference("geo-last-digits", []),
        KnownDifference("hyperloglog-damage", ["pfadd", "pfcount", "pfmerge", "pfdebug"]),
        KnownDifference("xread-unbalanced-text", ["xread", "xreadgroup"], isOfRedis70: true) {
            $0.ours.text.starts(with: "ERR Unbalanced '\($0.step.name)'".word)
                && $0.theirs.text.starts(with: "ERR Unbalanced XREAD".word)
        },
        KnownDifference("xsetid-below-deleted", ["xsetid"], isOfRedis70: true, endsSequence: true) {
            $0.ours.text == "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id".word
        },
        KnownDifference("consumer-creation", ["xreadgroup", "xclaim", "xautoclaim"], isOfRedis70: true),
        KnownDifference("consumer-times", ["xinfo|consumers", "xinfo|stream"], isOfRedis70: true),
        KnownDifference("stream-lag", ["xinfo|groups", "xinfo|stream"], isOfRedis70: true),
        KnownDifference("field-deadline-encoding", ["object|encoding"], isOfVersions: true) {
            $0.ours.text == "listpack".word && $0.theirs.text == "listpackex".word
        },
        KnownDifference("strict-cursors", ["scan", "hscan", "sscan", "zscan"], isOfVersions: true) {
            let place = $0.step.name == "scan" ? 1 : 2
            guard $0.theirs.text == "ERR invalid cursor".word, place < $0.step.words.count else { return false }
            // These are the cursors that the C library's strtoul accepts as numbers.
            let cursor = $0.step.words[place]
            return cursor.isEmpty || (cursor.withView { parseInteger($0) } ?? 0) < 0
        },
        KnownDifference("zrank-withscore", ["zrank", "zrevrank"], isOfRedis70: true) {
            $0.step.words.count == 4 && $0.theirs.text.starts(with: "ERR wrong number of arguments".word)
                && ($0.step.words[3].lowercasedText == "withscore" || $0.ours.text == "ERR syntax error".word)
        },
    ]

    /// The first known difference that explains the two replies.
    static func explain(_ found: Case, peer: NewerPeer?) -> KnownDifference? {
        all.first { $0.covers(found.step, against: peer) && $0.applies?(found) == true }
    }

    static func named(_ name: String) -> KnownDifference {
        guard let known = all.first(where: { $0.name == name }) else { unreachable("the known difference is listed") }
        return known
    }

    /// Whether the manual lists the difference for this command and server. A peer of nil is Redis 7.0.
    func covers(_ step: Step, against peer: NewerPeer?) -> Bool {
        (isOfRedis70 ? peer == nil : peers.isEmpty || peers.contains { $0 == peer })
            && (commands.isEmpty || commands.contains(KnownDifference.fullName(step)))
    }

    private static func fullName(_ step: Step) -> String {
        ["object", "xinfo"].contains(step.name) && step.words.count > 1
            ? step.name + "|" + step.words[1].lowercasedText : step.name
    }

    /// The commands that return scores.
    private static let scoring: [String] = [
        "zadd", "zincrby", "zscore", "zmscore", "zrange", "zrevrange", "zrangebyscore", "zrevrangebyscore", "zpopmin", "zpopmax",
        "zmpop", "zunion", "zinter", "zdiff",
    ]

    static let searches = [
        "geosearch", "georadius", "georadius_ro", "georadiusbymember", "georadiusbymember_ro",
    ]

    // MARK: lexicographic order

    private static let lexical = [
        "zrange", "zrangestore", "zrangebylex", "zrevrangebylex", "zlexcount", "zremrangebylex",
    ]

    /// Whether a command uses lexicographic order.
    package static func isLexical(_ step: Step) -> Bool {
        guard lexical.contains(step.name) else { return false }
        return step.name.contains("lex") || step.words.contains { $0.lowercasedText == "bylex" }
    }

    /// Whether a WITHSCORES reply has more than one distinct score.
    private static func hasMixedScores(_ reply: ReplyNode) -> Bool {
        let scores = ReplyRule.pairs(reply.elements).map { $0[1] }
        return scores.contains { $0 != scores[0] }
    }
}
