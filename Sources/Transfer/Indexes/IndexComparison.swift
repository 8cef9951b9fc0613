import Client
import RESP

/// Compares the search indexes of a live import's masters with the cluster's.
struct IndexComparison {
    /// FT.INFO is tied to no offset, so a difference counts only if it stays.
    private static let attempts: Int = 3

    private(set) var differences: [String] = []
    private(set) var notes: [String] = []
    private(set) var equalCount: Int = 0

    /// Nil if a connection broke.
    static func run(_ live: LiveImport) throws(Failure) -> IndexComparison? {
        var result: IndexComparison?
        for _ in 0..<attempts where result?.differences.isEmpty != true {
            var lists: [(master: String, list: IndexList)] = []
            for link in live.links {
                do throws(Failure) {
                    let list: IndexList = try IndexList { (command: [[UInt8]]) throws(Failure) in
                        try link.ask([[[UInt8]]("SELECT", "0"), command])[1]
                    }
                    lists.append(("\(link.address)", list))
                } catch {
                    live.progress.problem(error.message)
                    return nil
                }
            }
            if lists.allSatisfy(\.list.lacksSearch) { return IndexComparison([], with: [], skipsUnsupported: false) }
            try live.catchUp(awaitsCopies: false)
            result = IndexComparison(lists, with: try live.target.indexes().indexes, skipsUnsupported: live.skipsUnsupported)
        }
        return result
    }

    init(_ lists: [(master: String, list: IndexList)], with ours: [IndexDescription], skipsUnsupported: Bool) {
        var seen: Set<[UInt8]> = []
        for (master, list) in lists {
            if let error = list.refusal?.text, !list.lacksSearch {
                notes.append("warning: the search indexes of \(master) were not compared: \(error)")
                seen.formUnion(ours.map(\.name))
            }
            for index in list.indexes {
                let isNew: Bool = seen.insert(index.name).inserted
                if let copy = ours.first(where: { $0.name == index.name }) {
                    if !copy.hasDefinition(of: index) {
                        differences.append("search index \(index.label): its definition in \(master) is not the same as here")
                    } else if isNew {
                        equalCount += 1
                    }
                } else if isNew && skipsUnsupported {
                    notes.append("the search index \(index.label) was left out")
                } else if isNew {
                    differences.append("search index \(index.label): it is missing here")
                }
            }
        }
        for index in ours where !seen.contains(index.name) {
            notes.append("warning: Coracle has the search index \(index.label), which the source lacks")
        }
    }
}
