import Base
import Client
import RESP

/// Counts and names the JSON documents whose numbers a transfer changes.
final class ChangedNumbers {
    /// The documents with one kind of change. Each counts once, however often it is copied or compared.
    private struct Group {
        private static let namedMax: Int = 10
        private static let countedMax: Int = 4 << 20

        private var hashes: Set<UInt64> = []
        /// Changed integers come first, so that many harmless floats can't hide them.
        private var first: [(key: [UInt8], database: Int, change: JSONComparison.Change)] = []

        var count: Int { hashes.count }
        var documents: String { (count == Group.countedMax ? "at least " : "") + counted(count, "JSON document") }

        mutating func add(_ key: ByteView, _ database: Int, _ change: JSONComparison.Change) {
            let isNew: Bool = count < Group.countedMax && hashes.insert(hash(key, seed: UInt64(database))).inserted
            let index: Int = change.isOfInteger ? first.count(where: { $0.change.isOfInteger }) : first.count
            guard index < Group.namedMax, isNew || change.isOfInteger else { return }
            let name: [UInt8] = key.slice(0, min(key.count, 200)).array
            if !isNew, let named = first.firstIndex(where: { $0.key == name && $0.database == database }) {
                if named < index { return }
                first.remove(at: named)
            }
            first.insert((name, database, change), at: index)
            if first.count > Group.namedMax { first.removeLast() }
        }

        func lines(_ title: String) -> [String] {
            if count == 0 { return [] }
            let names: [String] = first.map { key, database, change in
                "  \(ReplyText.quoted(key))\(database == 0 ? "" : " in database \(database)"): \(change.before) -> \(change.after)"
            }
            return [title] + names + (count > first.count ? ["  and \(grouped(Double(count - first.count))) more"] : [])
        }

        var fields: Fields {
            let keys: [Fields] = first.map { key, database, change in
                [
                    "key": String(decoding: key, as: UTF8.self), "database": database, "before": change.before,
                    "after": change.after,
                ]
            }
            return ["count": count, "first": keys]
        }
    }

    static let consentFlag: String = "--allow-shortened-numbers"

    private let allowsShortened: Bool
    /// The long numbers were in the target, so a later pass doesn't find them again.
    private let isExport: Bool
    private var rounded: Group = Group()
    private var shortened: Group = Group()

    init(allowsShortened: Bool = false, isExport: Bool = false) {
        self.allowsShortened = allowsShortened
        self.isExport = isExport
    }

    var lacksConsent: Bool { shortened.count > 0 && !allowsShortened }

    func note(_ comparison: JSONComparison, key: ByteView, database: Int) {
        switch comparison {
        case .rounded(let change): rounded.add(key, database, change)
        case .shortened(let change): shortened.add(key, database, change)
        case .equal, .different: break
        }
    }

    func note(_ comparison: JSONComparison, key: [UInt8], database: Int) {
        key.withView { note(comparison, key: $0, database: database) }
    }

    /// Call it before a pass that reads every document again.
    func removeAll() {
        rounded = Group()
        if !isExport { shortened = Group() }
    }

    func requireConsent() throws(Failure) {
        if !lacksConsent { return }
        let title: String = "Coracle has only 64-bit integers and doubles, so it would change numbers in \(shortened.documents):"
        let advice: String = "Store those numbers as strings, or pass \(ChangedNumbers.consentFlag) to accept the change."
        throw Failure((shortened.lines(title) + [advice]).joined(separator: "\n"))
    }

    /// A title for each kind of change, and its first documents.
    var lines: [String] {
        shortened.lines("numbers lost digits in \(shortened.documents):")
            + rounded.lines("floats differ in the last digit in \(rounded.documents):")
    }

    /// The end of a sentence that calls two sides equal; empty if no number has changed.
    var exception: String {
        let parts: [String] =
            (shortened.count > 0 ? ["shortened numbers in \(shortened.documents)"] : [])
            + (rounded.count > 0 ? ["the last digit of floats in \(rounded.documents)"] : [])
        return parts.isEmpty ? "" : ", except for " + parts.joined(separator: " and ")
    }

    var fields: Fields { ["shortenedNumbers": shortened.fields, "roundedNumbers": rounded.fields] }
}
