import Base
import RESP

/// The reply to FT.INFO, for one shard or for several. Libraries read the first entries of its lists by position.
package struct IndexReport: Equatable {
    let name: [UInt8]
    let definition: [UInt8]
    var counts: DocumentCounts = DocumentCounts()
    /// False if the counts cover only some of the keys.
    var isComplete: Bool = true
    var progress: Double = 1
    var memoryBytes: Int = 0
    /// The shards whose answering node has no memory for the index.
    var oversizedShards: Int = 0
    /// Redis can't list them. `kvctl` needs them to copy an index.
    package var aliases: [[UInt8]] = []
    /// Empty, or a key that is left out and the field that is to blame.
    var failure: [[UInt8]] = []

    mutating func add(_ other: IndexReport) {
        counts.valid += other.counts.valid
        counts.invalid += other.counts.invalid
        isComplete = isComplete && other.isComplete
        progress = min(progress, other.progress)
        memoryBytes += other.memoryBytes
        oversizedShards += other.oversizedShards
        if failure.isEmpty { failure = other.failure }
    }

    private enum Value {
        case word(String)
        case bytes([UInt8])
        case integer(Int)
        case number(Double)
        case list([Value])
        /// In RESP2 the flags follow the pairs; in RESP3 they are one more entry.
        case map([(String, Value)], flags: [String]? = nil)
    }

    package func write(to reply: ReplyWriter) {
        guard let index = try? IndexDefinition(encoded: definition) else {
            return reply.error("ERR a shard's reply is malformed")
        }
        let keys: [(String, Value)] = [
            ("key_type", .word(index.isJSON ? "JSON" : "HASH")), ("prefixes", .list(index.prefixes.map { .bytes($0) })),
            ("default_score", .number(index.score)),
        ]
        var entries: [(String, Value)] = [("index_name", .bytes(name)), ("index_options", .list([]))]
        entries.append(("index_definition", .map(keys)))
        entries.append(("attributes", .list(index.fields.map(IndexReport.describe))))
        entries.append(("num_docs", .integer(counts.valid)))
        entries.append(("hash_indexing_failures", .integer(counts.invalid)))
        entries.append(("indexing", .integer(isComplete ? 0 : 1)))
        entries.append(("percent_indexed", .number(progress)))
        entries.append(("total_index_memory_sz_mb", .number(Double(memoryBytes) / 1_048_576)))
        entries.append(("oversized_shards", .integer(oversizedShards)))
        let none: Value = .word("N/A")
        let errors: [(String, Value)] = [
            ("indexing failures", .integer(counts.invalid)),
            (
                "last indexing error",
                failure.count == 2 ? .bytes(Array("unsuitable value in the field ".utf8) + failure[1]) : none
            ),
            ("last indexing error key", failure.first.map { .bytes($0) } ?? none),
        ]
        entries.append(("Index Errors", .map(errors)))
        entries.append(("aliases", .list(aliases.map { .bytes($0) })))
        if let words = index.customStopWords { entries.append(("stopwords_list", .list(words.map { .bytes($0) }))) }
        IndexReport.write(.map(entries), to: reply)
    }

    private static func describe(_ field: Field) -> Value {
        var entries: [(String, Value)] = [
            ("identifier", .bytes(field.identifier)), ("attribute", .bytes(field.name)), ("type", .word(field.kind.rawValue)),
        ]
        switch field.kind {
        case .tag: entries.append(("SEPARATOR", .bytes(field.separator.map { [$0] } ?? [])))
        case .text: entries.append(("WEIGHT", .number(field.weight)))
        case .numeric, .geo: break
        case .vector:
            let format: VectorFormat = field.vector
            entries += [("algorithm", .word(format.isHNSW ? "HNSW" : "FLAT")), ("data_type", .word(format.element.rawValue))]
            entries += [("dim", .integer(format.dimensions)), ("distance_metric", .word(format.metric.rawValue))]
            if format.isHNSW {
                entries += [("M", .integer(format.edges)), ("ef_construction", .integer(format.constructionCandidates))]
                if let candidates = format.queryCandidates { entries.append(("ef_runtime", .number(candidates))) }
                if let epsilon = format.epsilon { entries.append(("epsilon", .number(epsilon))) }
            }
        }
        let flags: [(String, Bool)] = [
            ("CASESENSITIVE", field.isCaseSensitive), ("SORTABLE", field.isSortable),
            ("UNF", field.isUnnormalized || field.isSortable && field.kind == .numeric), ("NOSTEM", !field.isStemmed),
            ("NOINDEX", !field.isIndexed), ("WITHSUFFIXTRIE", field.hasSuffixTrie), ("INDEXEMPTY", field.indexesEmpty),
            ("INDEXMISSING", field.indexesMissing),
        ]
        return .map(entries, flags: flags.filter(\.1).map(\.0))
    }

    private static func write(_ value: Value, to reply: ReplyWriter) {
        switch value {
        case .word(let word): Array(word.utf8).withView { reply.simple($0) }
        case .bytes(let bytes): reply.bulk(bytes: bytes)
        case .integer(let number): reply.integer(number)
        case .number(let number): reply.double(number)
        case .list(let values):
            reply.array(values.count)
            for value in values { write(value, to: reply) }
        case .map(let entries, let flags?):
            let words: [Value] = flags.map { .word($0) }
            let flat: [Value] = entries.flatMap { [Value.word($0.0), $0.1] }
            write(reply.version == .three ? .map(entries + [("flags", .list(words))]) : .list(flat + words), to: reply)
        case .map(let entries, nil):
            reply.map(entries.count)
            for (name, value) in entries {
                write(.word(name), to: reply)
                write(value, to: reply)
            }
        }
    }
}
