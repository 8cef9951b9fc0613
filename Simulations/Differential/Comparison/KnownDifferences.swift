import Base
import RESP

/// The rule that recognizes an intended difference from Redis. docs/reference/differences.md documents it under the same name,
/// and a test compares the two lists.
package struct KnownDifference: Sendable {
    /// A command with both replies.
    package struct Case {
        package var step: Step
        package var ours: ReplyNode
        package var theirs: ReplyNode
        /// The reply to the query sent before the step, if there was one.
        package var before: ReplyNode?
    }

    package var name: String
    /// The commands that it applies to, named as in COMMAND. Empty means any command.
    package var commands: [String]
    /// Whether it is due to Redis versions: the reference server is Redis 7.0, and Coracle implements 7.2.
    package var isOfVersions: Bool
    /// The newer servers that it is limited to. Empty means that it applies against any server.
    package var peers: [NewerPeer]
    /// Whether the two sides may hold different data afterwards, which ends the sequence.
    package var endsSequence: Bool
    /// Recognizes the difference. Nil if the comparison rules always allow it or the generator avoids it.
    package var applies: (@Sendable (Case) -> Bool)?

    init(
        _ name: String, _ commands: [String], isOfVersions: Bool = false, peers: [NewerPeer] = [], endsSequence: Bool = false,
        applies: (@Sendable (Case) -> Bool)? = nil
    ) {
        self.name = name
        self.commands = commands
        self.isOfVersions = isOfVersions
        self.peers = peers
        self.endsSequence = endsSequence
        self.applies = applies
    }

    /// All known differences.
    package static let all: [KnownDifference] = ofAnyPeer + ofNewerPeers

    private static let ofAnyPeer: [KnownDifference] = [
        KnownDifference("random-count-limit", ["srandmember", "hrandfield", "zrandmember"]) {
            $0.ours.isError && $0.step.words.count > 2 && ($0.step.words[2].withView { parseInteger($0) } ?? 0) < -(1 << 24)
        },
        KnownDifference("lex-mixed-scores", lexical, endsSequence: true) {
            isLexical($0.step) && $0.before.map(hasMixedScores) == true
        },
        KnownDifference("lpos-rank-minimum", ["lpos"]) {
            $0.step.words.contains { $0 == "-9223372036854775808".word }
        },
        KnownDifference("object-refcount", ["object|refcount"]) {
            let shared = Int64(Int32.max)
            return $0.ours.integer == 1 && $0.theirs.integer == shared || $0.ours.integer == shared && $0.theirs.integer == 1
        },
        KnownDifference("dbsize-expired", ["dbsize"]),
        KnownDifference("hyperloglog-cache", ["get"]) {
            let (ours, theirs) = ($0.ours.text, $0.theirs.text)
            guard ours.count == theirs.count, ours.count >= 16, ours.starts(with: "HYLL".word) else { return false }
            return ours.prefix(8) == theirs.prefix(8) && ours.dropFirst(16) == theirs.dropFirst(16)
        },
        KnownDifference("negative-zero", ["zadd", "zincrby", "zscore", "zmscore", "zrange", "zrangebyscore", "zrevrange"]),
        KnownDifference("zscan-score-text", ["zscan"]),
        KnownDifference("double-text", ["zadd", "zincrby", "zscore", "zmscore", "zrange"], isOfVersions: true),
        KnownDifference("listpack-encodings", ["object|encoding"], isOfVersions: true) {
            guard $0.ours.text == "listpack".word, let type = $0.before?.text else { return false }
            return (type == "list".word && $0.theirs.text == "quicklist".word)
                || (type == "set".word && $0.theirs.text == "hashtable".word)
        },
        KnownDifference("size-hints", ["object|encoding"], isOfVersions: true) {
            $0.before?.text == "set".word && $0.theirs.text == "intset".word
                && ["hashtable".word, "listpack".word].contains($0.ours.text)
                || $0.before?.text == "zset".word && $0.theirs.text == "listpack".word && $0.ours.text == "skiplist".word
        },
        KnownDifference("sort-converts", ["object|encoding"]) {
            $0.before?.text == "zset".word && $0.theirs.text == "skiplist".word && $0.ours.text == "listpack".word
        },
        KnownDifference("sort-stale-range-error", ["sort", "sort_ro"], endsSequence: true) {
            $0.ours.type != $0.theirs.type && $0.theirs.text == "ERR One or more scores can't be converted into double".word
        },
        KnownDifference("sort-zero-bytes", ["sort", "sort_ro"]) { found in
            let words = found.step.words.map(\.lowercasedText)
            let elements = found.ours.elements + found.theirs.elements
            return words.contains("alpha") && found.ours.elements.count == found.theirs.elements.count
                && (words.contains("get") || words.contains("limit") || elements.contains { $0.text.contains(0) })
        },
        KnownDifference("restore-deadline-overflow", ["restore"], endsSequence: true) {
            $0.ours.text == "ERR invalid expire time in 'restore' command".word
        },
        KnownDifference("geo-ties", searches) { GeoRule.areTied($0.step, $0.ours, $0.theirs) },
        KnownDifference("geo-last-digits", []) {
            // Distances can be stored as scores and read back. All other arithmetic must match exactly.
            let rule = ShapeTable.rule(of: $0.step)
            return (rule == .scores || rule == .places || $0.step.name == "geodist") && !ReplyRule.sameNumbers($0.ours, $0.theirs)
                && GeoRule.differInLastDigits($0.ours, $0.theirs)
        },
        KnownDifference("hyperloglog-damage", ["pfadd", "pfcount", "pfmerge", "pfdebug"]),
        KnownDifference("xread-unbalanced-text", ["xread", "xreadgroup"], isOfVersions: true) {
            $0.ours.text.starts(with: "ERR Unbalanced '".word) && $0.theirs.text.starts(with: "ERR Unbalanced XREAD".word)
        },
        KnownDifference("xsetid-below-deleted", ["xsetid"], isOfVersions: true, endsSequence: true) {
            $0.ours.text == "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id".word
        },
        KnownDifference("consumer-creation", ["xreadgroup", "xclaim", "xautoclaim"], isOfVersions: true),
        KnownDifference("consumer-times", ["xinfo|consumers", "xinfo|stream"], isOfVersions: true),
        KnownDifference("stream-lag", ["xinfo|groups", "xinfo|stream"], isOfVersions: true) {
            StreamTimes.differOnlyInProgress($0.ours, $0.theirs)
        },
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
        KnownDifference("zrank-withscore", ["zrank", "zrevrank"], isOfVersions: true) { $0.step.words.count > 3 },
    ]

    /// The first known difference that explains the two replies.
    package static func explain(_ found: Case, peer: NewerPeer?) -> KnownDifference? {
        let name = fullName(found.step)
        return all.first { difference in
            (difference.peers.isEmpty || difference.peers.contains { $0 == peer })
                && (difference.commands.isEmpty || difference.commands.contains(name)) && difference.applies?(found) == true
        }
    }

    private static func fullName(_ step: Step) -> String {
        ["object", "xinfo"].contains(step.name) && step.words.count > 1
            ? step.name + "|" + step.words[1].lowercasedText : step.name
    }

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
