import Client
import RESP

/// The search indexes of an RDB file, and the results of importing them.
struct ImportedIndexes {
    /// Those to create. After `ImportReport.admitIndexes`, the cluster can take them.
    var wanted: [IndexDescription] = []
    private(set) var created: Int = 0
    /// Indexes that already existed with the same definition.
    private(set) var identical: Int = 0
    /// A sentence for each index that was not imported.
    private(set) var failures: [String] = []

    /// Creates them in a cluster that has the indexes `present`.
    mutating func create(beside present: IndexList, replaces: Bool, ask: ([[UInt8]]) throws(Failure) -> Reply) throws(Failure) {
        for index in wanted {
            let commands: [[[UInt8]]] = index.commands(replacing: present[index.name])
            if !replaces && !commands.isEmpty && present[index.name] != nil {
                failures.append(
                    "the search index \(index.label) already existed with another definition; --replace overwrites it")
                continue
            }
            var error: String?
            for command in commands where error == nil { error = try ImportedIndexes.error(in: ask(command)) }
            for alias in index.aliases ?? [] where error == nil && present[index.name]?.aliases?.contains(alias) != true {
                let command: [[UInt8]] = [[UInt8]](replaces ? "FT.ALIASUPDATE" : "FT.ALIASADD") + [alias, index.name]
                error = try ImportedIndexes.error(in: ask(command)).map { "\($0) (alias \(IndexDescription.quoted(alias)))" }
            }
            if let error {
                failures.append("the search index \(index.label) was not imported completely: \(printable(error))")
            } else if commands.isEmpty {
                identical += 1
            } else {
                created += 1
            }
        }
    }

    private static func error(in reply: Reply) -> String? { reply.isError ? reply.text ?? "error" : nil }

    var fields: Fields { ["created": created, "identical": identical, "failures": failures] }

    var lines: [String] {
        (created > 0 ? ["\(counted(created, "search index was", "search indexes were")) created"] : [])
            + (identical > 0 ? ["\(counted(identical, "search index", "search indexes")) already existed"] : []) + failures
    }
}

extension ImportReport {
    /// Counts the indexes that the cluster can't take as unsupported.
    ///
    /// - Returns: their labels.
    @discardableResult mutating func admitIndexes(into cluster: IndexList) -> [String] {
        let all: [IndexDescription] = indexes.wanted
        var labels: [String] = []
        indexes.wanted = []
        for (index, problem) in zip(all, IndexDescription.problems(of: all)) {
            guard let reason = cluster.obstacle ?? problem else {
                indexes.wanted.append(index)
                continue
            }
            let label: String = printable("search index \(index.label), because \(reason)")
            skip("search index \(String(decoding: index.name, as: UTF8.self))", label: label)
            labels.append(label)
        }
        return labels
    }
}
