import Base
import Client
import RESP

/// How to import a server, for `kvctl check-redis`. It has no rule of its own for what an import accepts: it asks the functions
/// that the imports use.
package struct ImportPlan {
    /// Raw values are in the JSON output.
    package enum Method: String { case psync, scan, file }

    /// What is known about the server's data.
    package struct Sample {
        /// How many of the sampled keys have each type.
        package var types: [String: Int] = [:]
        package var indexes: [IndexDescription] = []
        /// The writes that an import by PSYNC can neither replay nor replace by a copy.
        fileprivate var writes: [(name: String, isSkipped: Bool)] = []
        fileprivate var shortened: [[UInt8]] = []
        fileprivate var unreadable: [[UInt8]] = []

        package init() {}

        /// Takes a write command that the server has run.
        package mutating func add(write name: String, isOfModule: Bool) {
            Array(name.utf8).withView { (word: ByteView) in
                if let change = ReplicatedIndexes.Change(command: word), change != .addSynonyms { return }
                let isSkipped: Bool = UnsupportedTypes.areWritten(by: word)
                let isImported: Bool = StaleKeys.isJSONCommand(word) || ExactFilters.isFilterCommand(word)
                if isSkipped || isOfModule && !isImported { writes.append((name, isSkipped)) }
            }
        }

        /// Takes the reply to DUMP for a JSON document.
        package mutating func add(document payload: [UInt8], key: [UInt8]) {
            guard payload.withView(JSONComparison.isDocument) else { return }
            if JSONComparison(source: payload, copy: payload) == nil { return unreadable.append(key) }
            guard case .shortened(let change) = JSONComparison(storing: payload) else { return }
            shortened.insert(key, at: change.isOfInteger ? 0 : shortened.count)
        }
    }

    /// Something that makes a plain `kvctl import --follow` fail.
    package struct Problem {
        package let topic: String
        package let name: String
        package let text: String
    }

    package private(set) var method: Method = .psync
    /// The flags that every `kvctl import` of the migration needs.
    package private(set) var flags: [String] = []
    package private(set) var problems: [Problem] = []
    /// The search indexes that have no known problem.
    package private(set) var indexes: [String] = []

    package var command: String {
        let words: String =
            switch method {
            case .psync: "--follow"
            case .scan: "--follow --scan"
            case .file: "FILE"
            }
        return (["kvctl import", words] + flags).joined(separator: " ")
    }

    package init(_ methods: ImportMethods, _ sample: Sample) {
        let unsupported: [(key: String, value: Int)] = sample.types.filter { UnsupportedTypes.includes($0.key) }.ordered(by: <)
        let refusals: [(name: String, reason: String?)] = [
            ("PSYNC", methods.psyncRefusal), ("CONFIG", methods.fenceRefusal), ("reads", methods.readRefusal),
            ("module", sample.writes.first { !$0.isSkipped }.map { "\($0.name) can be neither replayed nor skipped" }),
            ("type", unsupported.first { !UnsupportedTypes.isSkippable($0.key) }.map { "the type \($0.key) can't be skipped" }),
        ]
        if case let (name, reason?)? = refusals.first(where: { $0.reason != nil }) { choose(despite: reason, name, methods) }

        let remedy: String =
            method == .scan ? "--exclude leaves such keys out by name" : "--skip-unsupported leaves such keys out"
        let sampled: String = counted(sample.types.values.reduce(0, +), "sampled key")
        for (type, count) in unsupported {
            add("type", type, "can't be imported (\(grouped(Double(count))) of \(sampled)); \(remedy)")
        }
        for (index, problem) in zip(sample.indexes, IndexDescription.problems(of: sample.indexes)) {
            let name: String = String(decoding: index.name.prefix(100), as: UTF8.self)
            if let problem { add("index", name, "can't be imported, but its keys can: \(problem)") } else { indexes.append(name) }
        }
        let skipsKeys: Bool = method != .scan && (!unsupported.isEmpty || method == .psync && !sample.writes.isEmpty)
        if skipsKeys || indexes.count < sample.indexes.count {
            flags.append("--skip-unsupported")
        }
        if method == .scan, sample.indexes.contains(where: { $0.aliases == nil }) {
            flags.append(IndexCopier.consentFlag)
            let advice: String = "accept that with \(IndexCopier.consentFlag), and add any aliases with FT.ALIASADD"
            add("index", "aliases", "--scan can't copy \(IndexList.hiddenFeatures); \(advice)")
        }
        if let documents = ImportPlan.describe(sample.shortened) {
            flags.append(ChangedNumbers.consentFlag)
            let advice: String = "store them as strings, or accept the change with \(ChangedNumbers.consentFlag)"
            add("JSON", "numbers", "Coracle would change numbers with too many digits in \(documents); \(advice)")
        }
        if let documents = ImportPlan.describe(sample.unreadable) {
            add("JSON", "documents", "Coracle can't read \(documents), because of deep nesting, invalid UTF-8 or an old encoding")
        }
    }

    private mutating func choose(despite reason: String, _ name: String, _ methods: ImportMethods) {
        if let other = methods.scanRefusal {
            method = .file
            let reasons: String = reason == other ? reason : "\(reason), and \(other)"
            return add("import", "live import", "\(reasons); use another user, or import an RDB file from a backup")
        }
        method = .scan
        add("import", name, "\(reason), so a plain import --follow can't complete; add --scan")
    }

    private mutating func add(_ topic: String, _ name: String, _ text: String) {
        problems.append(Problem(topic: topic, name: name, text: text))
    }

    private static func describe(_ keys: [[UInt8]]) -> String? {
        keys.first.map { "\(counted(keys.count, "sampled document")), such as \(ReplyText.quoted(Array($0.prefix(100))))" }
    }
}
