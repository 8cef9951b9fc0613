import Base
import RESP

// Replies with times, which the two servers compute at different moments.
extension ReplyComparison {
    /// Compares the replies of TTL, EXPIRETIME, OBJECT IDLETIME and related commands.
    mutating func timesAgree(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        if ours.isAggregate {
            return ours.hasSameShape(as: theirs) && zip(ours.elements, theirs.elements).allSatisfy { timesAgree(step, $0, $1) }
        }
        guard let mine = ours.integer, let other = theirs.integer, mine >= 0, other >= 0 else { return false }
        if step.name == "object" {
            // Redis's value says nothing: it shares small integers between keys, and the comparison's queries touch only Coracle's.
            let restored: Int64 = history.contains { $0.name == "restore" && $0.has("idletime") } ? SortShapes.idleSeconds : 0
            return tolerates(.idleTime, if: mine <= restored + slack / 1000 + 1)
        }
        let isInMilliseconds: Bool = step.name.hasPrefix("p") || step.name.hasPrefix("hp")
        if step.name.hasSuffix("expiretime"), isAbsolute(seconds: isInMilliseconds ? other / 1000 : other) { return false }
        return tolerates(.elapsedTime, if: (mine - other).magnitude <= (isInMilliseconds ? slack : slack / 1000 + 1))
    }

    /// Whether a command has named this expiry time, so that no clock was involved.
    private func isAbsolute(seconds: Int64) -> Bool {
        history.contains { $0.words.contains("\(seconds)".word) || $0.words.contains("\(seconds)000".word) }
    }

    /// Compares the replies of XINFO, XPENDING and XREADGROUP.
    mutating func streamsAgree(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        guard ours.isAggregate, theirs.isAggregate, ours.type == theirs.type else { return false }
        if step.name == "xinfo", ours.hasStreamFields { return fieldsAgree(step, ours, theirs) }
        guard ours.hasSameShape(as: theirs) else { return false }
        let time: Int? = ours.positionOfDeliveryTime
        return ours.elements.indices.allSatisfy { index in
            let (mine, other): (ReplyNode, ReplyNode) = (ours.elements[index], theirs.elements[index])
            return index == time ? millisecondsAgree(mine, other) : streamsAgree(step, mine, other)
        }
    }

    /// Compares the description of a stream, a group or a consumer.
    private mutating func fieldsAgree(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        let (allOurs, allTheirs): ([ReplyNode.Pair], [ReplyNode.Pair]) = (ours.pairs, theirs.pairs)
        let mine: [ReplyNode.Pair] = allOurs.filter { field in
            let isNew: Bool = ["inactive", "active-time"].contains(field.name) && theirs[field.name] == nil
            return !allows("consumer-times", in: [step], if: isNew)
        }
        let other: [ReplyNode.Pair] = allTheirs.filter { field in
            let isUnused: Bool = field.value.integer != nil && Self.newerFieldDefaults[field.name] == field.value.integer
            return !allows("xinfo-newer-fields", in: [step], if: isUnused && ours[field.name] == nil)
        }
        guard mine.map(\.key) == other.map(\.key) else { return false }
        return zip(mine, other).allSatisfy { one, two in
            if one.value == two.value { return true }
            switch one.name {
            case "idle", "inactive", "seen-time", "active-time": return millisecondsAgree(one.value, two.value)
            case "entries-read", "lag":
                let isDisturbed: Bool = history.contains(where: \.disturbsLag)
                return allows("stream-lag", in: [step], if: isDisturbed)
                    || allows("valkey-stream-lag", in: [step], if: isDisturbed)
            case "radix-tree-keys", "radix-tree-nodes":
                let pages: Int64? = ours["radix-tree-keys"]?.integer
                return tolerates(.streamPages, if: pages != nil && pages.map { $0 + 1 } == ours["radix-tree-nodes"]?.integer)
            default: return streamsAgree(step, one.value, two.value)
            }
        }
    }

    /// The values of Redis 8.8's additional fields for a stream that has not used their features.
    private static let newerFieldDefaults: [String: Int64] = [
        "idmp-duration": 100, "idmp-maxsize": 100, "pids-tracked": 0, "iids-tracked": 0, "iids-added": 0, "iids-duplicates": 0,
        "nacked-count": 0,
    ]

    /// A negative value means "never", and must be the same.
    private mutating func millisecondsAgree(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        guard let mine = ours.integer, let other = theirs.integer else { return false }
        return tolerates(.elapsedTime, if: mine >= 0 && other >= 0 && (mine - other).magnitude <= slack)
    }
}

extension ReplyNode {
    fileprivate var hasStreamFields: Bool { elements.first.map { $0.text == "length".word || $0.text == "name".word } ?? false }

    /// Where a pending entry has its delivery time or idle time.
    fileprivate var positionOfDeliveryTime: Int? {
        switch String(decoding: elements.map(\.type), as: UTF8.self) {
        // The id, the consumer, the time and the number of deliveries, or the same without the consumer.
        case "$$::": 2
        case "$::": 1
        // XREADGROUP CLAIM has the fields instead of the consumer. Both numbers of a new entry are 0.
        case "$*::": elements[2].integer == 0 ? nil : 2
        default: nil
        }
    }
}

extension Step {
    /// Whether the command can make a group's progress differ from the number of entries that it has read.
    fileprivate var disturbsLag: Bool {
        ["xdel", "xtrim", "xsetid", "maxlen", "minid", "entriesread"].contains(where: has)
    }
}
