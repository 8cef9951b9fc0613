/// A difference that the comparison accepts because Redis guarantees less than an exact reply. Each one can hide a bug, so it
/// applies only under an exact condition, the manual must allow it, and runs count it. A `KnownDifference` is the same for a
/// named entry of the manual.
package struct Tolerance: Sendable {
    package let name: String
    /// When it applies.
    package let condition: String
    /// The words in docs/reference/differences.md that allow it. A test checks that they are there.
    package let sentence: String

    private init(_ name: String, when condition: String, says sentence: String) {
        self.name = name
        self.condition = condition
        self.sentence = sentence
    }

    package static let all: [Tolerance] = [
        elementOrder, tableOrder, libraryOrder, scanPages, scanCursor, randomChoice, sortTies, placeOrder, equalDistances,
        elapsedTime, idleTime, streamPages, newerDoubles, dumpBytes, restoredActiveTime, ownMessage, deletedGroup,
    ]

    static let elementOrder: Tolerance = Tolerance(
        "element-order",
        when:
            "A command that lists a set, a hash or keys returns the same elements or pairs. SORT does so for a set without sorting.",
        says: "the order of a set's members, a hash's fields and the keys of KEYS, also in SORT with `BY nosort`")
    static let tableOrder: Tolerance = Tolerance(
        "table-order", when: "A script has called LCS with IDX, and returns the same pairs.", says: "the order of `pairs`")
    static let libraryOrder: Tolerance = Tolerance(
        "library-order", when: "FUNCTION LIST returns the same libraries and functions.",
        says: "the order of libraries and functions in FUNCTION LIST")
    static let scanPages: Tolerance = Tolerance(
        "scan-pages", when: "Both scans ran to their end, and found the same elements.", says: "the pages and cursors of a scan")
    static let scanCursor: Tolerance = Tolerance(
        "scan-cursor", when: "Both scans started at a cursor other than 0 and ended without an error.",
        says: "the pages and cursors of a scan")
    static let randomChoice: Tolerance = Tolerance(
        "random-choice", when: "Both replies have the right number of existing elements, distinct unless the count is negative.",
        says: "the elements that SPOP, RANDOMKEY and other random commands choose")
    static let sortTies: Tolerance = Tolerance(
        "sort-ties", when: "Both replies are in the order of the weights.",
        says: "the order of equal weights in SORT with BY and ALPHA")
    static let placeOrder: Tolerance = Tolerance(
        "place-order", when: "A search without ASC, DESC and COUNT returns the same members.",
        says: "the order of a geo search without ASC, DESC or COUNT")
    static let equalDistances: Tolerance = Tolerance(
        "equal-distances", when: "A search returns the same members, with the same distance at each position.",
        says: "the order of members at the same distance")
    static let elapsedTime: Tolerance = Tolerance(
        "elapsed-time",
        when: "A TTL, an idle time or a time that a server computed differs by no more than the run's duration explains.",
        says: "Use the shard's [log time](configuration.md#clocks).")
    static let idleTime: Tolerance = Tolerance(
        "idle-time", when: "Coracle's OBJECT IDLETIME is at most the run's duration, plus an IDLETIME of an earlier RESTORE.",
        says: "Each node has its own, so KV.ONCE refuses them.")
    static let streamPages: Tolerance = Tolerance(
        "stream-pages", when: "Coracle's `radix-tree-nodes` is its `radix-tree-keys` plus one.",
        says: "The number of pages, and that number plus one.")
    static let newerDoubles: Tolerance = Tolerance(
        "newer-doubles", when: "A newer server prints the same score with other digits, and Coracle's text is the shortest.",
        says: "Redis 8 and Valkey 9 print a few doubles with other last digits")
    static let dumpBytes: Tolerance = Tolerance(
        "dump-bytes", when: "Each server restores the other's payload, and Coracle gets its own value from both.",
        says: "the bytes of a DUMP payload")
    static let restoredActiveTime: Tolerance = Tolerance(
        "restored-active-time", when: "A restored consumer's `active-time` is its `seen-time`.", says: "Use `seen-time` instead")
    static let ownMessage: Tolerance = Tolerance(
        "own-message", when: "Redis 7.0 sends the publisher the same messages and replies, but the messages first.",
        says: "Redis 7.0 also sends a publisher its own message before the reply, or inside the reply to EXEC.")
    static let deletedGroup: Tolerance = Tolerance(
        "deleted-group", when: "A blocked client gets NOGROUP, and Redis 7.0's text for a deleted stream or group.",
        says: "as it does in the error for a blocked XREADGROUP whose stream or group is deleted")
}
