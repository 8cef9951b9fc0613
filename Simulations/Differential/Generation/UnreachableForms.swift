import Database

/// Stored encodings that no sequence can produce, each with the reason. `kvsim` and `kvfuzz` cover them.
package enum UnreachableForms {
    private static let always: [(form: StoredForm, reason: String)] = [
        (.commandInPieces, "a sequence's commands go through the log in one piece each")
    ]
    private static let withoutFieldDeadlines = [
        StoredForm.packedHashWithDeadlines, .hashTableWithDeadlines, .manyFieldDeadlines,
    ].map { ($0, "Redis has deadlines of fields from 7.4 on, and the usual peer is older (--field-deadlines)") }

    package static func of(_ options: SequenceOptions) -> [StoredForm] {
        always.map(\.form) + (options.includesFieldDeadlines || options.includesOwn ? [] : withoutFieldDeadlines.map(\.0))
    }
}
