import Base
import RESP

/// Changes that Redis 8 and Valkey 9 have made to older commands. The rules apply only against those servers, so they cannot hide
/// a difference from the usual one.
extension KnownDifference {
    static let ofNewerPeers: [KnownDifference] = [
        KnownDifference("embstr-threshold", ["object|encoding"], peers: [.redis, .valkey]) {
            Set([$0.ours.text, $0.theirs.text]) == ["embstr".word, "raw".word]
        },
        KnownDifference("bit-range-validation", ["bitcount", "bitpos"], peers: [.redis, .valkey]) {
            guard $0.theirs.isValidationError else { return false }
            if $0.ours.isError { return $0.ours.isWrongType || $0.ours.isValidationError }
            // In a transaction, no query has shown whether the key exists. These are the replies for an absent one.
            if $0.before.type == nil { return $0.ours.integer == 0 || $0.ours.integer == -1 }
            return $0.before.type == "none" || $0.ours.integer == 0 && isReversedNegativeRange($0.step)
        },
        KnownDifference("lset-index-overflow", ["lset"], peers: [.redis, .valkey], endsSequence: true) {
            $0.ours.text == "ERR index out of range".word && $0.theirs.text == "OK".word
                && ($0.step.words[2].withView { parseInteger($0) } ?? 0).magnitude > Int32.max
        },
        KnownDifference("lrem-lowest-count", ["lrem"], peers: [.redis, .valkey], endsSequence: true) {
            $0.theirs.text.starts(with: "ERR value is out of range".word) && $0.step.words[2] == "\(Int64.min)".word
        },
        KnownDifference("xinfo-newer-fields", ["xinfo|stream"], peers: [.redis]),
        KnownDifference("unknown-command-text", [], peers: [.redis]) {
            $0.ours.isError && $0.ours.text == $0.theirs.text + ", with args beginning with: ".word
        },
        KnownDifference("xread-plus-text", ["xread"], peers: [.redis]) {
            $0.ours.text.starts(with: "ERR Unbalanced 'xread'".word) && $0.theirs.text.starts(with: "ERR Unbalanced 'xread'".word)
        },
        KnownDifference("coordinate-text", ["geopos"] + searches, peers: [.redis]),
        KnownDifference("bitcount-without-end", ["bitcount"], peers: [.valkey]) {
            $0.step.words.count == 3 && $0.ours.text == "ERR syntax error".word
        },
        KnownDifference(
            "negative-limit-offset",
            ["zrange", "zrangestore", "zrangebyscore", "zrevrangebyscore", "zrangebylex", "zrevrangebylex"], peers: [.valkey],
            endsSequence: true
        ) {
            hasNegativeOffset($0.step) && !$0.ours.isError && !$0.theirs.isError && $0.ours.elements.isEmpty
                && $0.ours.integer ?? 0 == 0
        },
        KnownDifference("valkey-stream-lag", ["xinfo|groups", "xinfo|stream"], peers: [.valkey]),
        KnownDifference("scan-unknown-type", ["scan"], peers: [.valkey]) {
            $0.theirs.text.starts(with: "ERR unknown type name".word) && $0.ours.elements.isEmpty
        },
        KnownDifference("getex-validation", ["getex"], peers: [.valkey]) {
            ($0.ours.isNull || $0.ours.isWrongType)
                && ($0.theirs.isValidationError || $0.theirs.text == "ERR invalid expire time in 'getex' command".word)
        },
        KnownDifference(
            "geo-member-text", ["geosearch", "geosearchstore", "georadiusbymember", "georadiusbymember_ro"], peers: [.valkey]
        ) {
            $0.ours.text == "ERR could not decode requested zset member".word && $0.theirs.text.starts(with: "ERR member ".word)
        },
        KnownDifference("geo-shape-text", ["geosearch", "geosearchstore"], peers: [.valkey]) {
            $0.ours.text.starts(with: "ERR exactly one of BYRADIUS".word)
                && $0.theirs.text.starts(with: "ERR exactly one of BYRADIUS".word)
        },
        KnownDifference("hsetex-count-text", ["hsetex"], peers: [.valkey]) {
            $0.ours.text == "ERR wrong number of arguments".word && $0.theirs.text.starts(with: "ERR numfields should".word)
        },
        KnownDifference("strict-floats", [], peers: [.valkey], endsSequence: true) {
            $0.theirs.isError && isAboutFloat($0.theirs.text) && $0.step.words.contains(where: isLenientFloat)
        },
    ]

    /// Redis 7.2's BITCOUNT answers 0 for such a range before it looks at the unit.
    private static func isReversedNegativeRange(_ step: Step) -> Bool {
        let bounds: [Int64] = step.words.dropFirst(2).prefix(2).compactMap { $0.withView { parseInteger($0) } }
        return step.name == "bitcount" && bounds.count == 2 && bounds[0] < 0 && bounds[1] < bounds[0]
    }

    private static func hasNegativeOffset(_ step: Step) -> Bool {
        zip(step.words, step.words.dropFirst()).contains { $0.lowercasedText == "limit" && $1.first == UInt8(ascii: "-") }
    }

    private static func isAboutFloat(_ error: Word) -> Bool {
        error.reversed().starts(with: " float".utf8.reversed()) || error.starts(with: "ERR need numeric".word)
    }

    /// Whether a number or a bound such as `(0x10` is hexadecimal or has a leading space, which C's `strtod` accepts.
    private static func isLenientFloat(_ word: Word) -> Bool {
        let number = word.drop { $0 == UInt8(ascii: "(") }
        return number.starts(with: "0x".utf8) || number.first == UInt8(ascii: " ")
    }
}

extension ReplyNode {
    fileprivate var isWrongType: Bool { isError && text.starts(with: "WRONGTYPE".word) }

    fileprivate var isValidationError: Bool {
        isError && (text == "ERR syntax error".word || text == "ERR value is not an integer or out of range".word)
    }
}
