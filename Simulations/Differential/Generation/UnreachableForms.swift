import Database
import Forms

/// Stored encodings that no sequence can produce, each with the reason. `kvsim` and `kvfuzz` cover them.
package enum UnreachableForms {
    private static let always: [(form: StoredForm, reason: String)] = [
        (.fragmentedCommand, "no generated command is split into fragments"),
        (.compactDocument, "the peer has no JSON module"), (.largeDocument, "the peer has no JSON module"),
        (.smallFilter, "the peer has no Bloom module"), (.largeFilter, "the peer has no Bloom module"),
    ]
    private static let withoutFieldDeadlines = [
        StoredForm.packedHashWithExpiries, .hashTableWithExpiries, .manyFieldExpiries,
    ].map { ($0, "field TTLs need Redis 7.4, which is newer than the default peer (--field-ttls)") }

    package static func of(_ options: SequenceOptions) -> [StoredForm] {
        always.map(\.form) + (options.includesFieldDeadlines || options.includesCoracleOnly ? [] : withoutFieldDeadlines.map(\.0))
    }
}
