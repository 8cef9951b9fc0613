import Base
import Client
import Database
import RESP

/// The import results for a file's function libraries.
struct ImportedLibraries {
    /// The number of libraries in the file.
    var count = 0
    private(set) var imported = 0
    /// Libraries that already existed with the same code.
    var identical: Int = 0
    /// Libraries that already existed with other code.
    private(set) var kept = 0
    /// The first error from the server.
    private(set) var firstRefusal: String?

    var refused: Int { count - imported - identical - kept }

    /// Counts the reply for one library.
    mutating func note(_ reply: Reply) {
        if !reply.isError {
            imported += 1
        } else if reply.isRedisError(.libraryExists) {
            kept += 1
        } else if firstRefusal == nil {
            firstRefusal = reply.text
        }
    }

    var fields: Fields {
        [
            "count": count, "imported": imported, "kept": kept, "refused": refused, "identical": identical,
            "firstRefusal": firstRefusal,
        ]
    }

    /// Empty if the file has no libraries.
    var lines: [String] {
        if count == 0 { return [] }
        var lines = ["  \(imported) of \(counted(count, "function library was", "function libraries were")) loaded"]
        if identical > 0 { lines.append("  \(counted(identical, "library", "libraries")) already existed with the same code") }
        if kept == 1 { lines.append("  1 library already existed with other code and was kept; --replace overwrites it") }
        if kept > 1 {
            lines.append("  \(kept) libraries already existed with other code and were kept; --replace overwrites them")
        }
        if let firstRefusal {
            lines.append("  \(counted(refused, "library was", "libraries were")) refused; first error: \(firstRefusal)")
        }
        return lines
    }
}

/// The import results for a file.
struct ImportReport {
    var path: String
    let numbers: ChangedNumbers
    var version = 0
    /// The file's auxiliary fields, such as "redis-ver".
    var facts: [(name: String, value: String)] = []
    /// The number of keys in the selected databases.
    var keys = 0
    var databases: [Int] = []
    /// By the first pass: the keys of the whole file, and those that are not to be sent.
    var selection: KeyAccount = KeyAccount()
    var imported = 0
    /// Keys that already existed.
    var kept = 0
    /// Keys that had already expired.
    var expired = 0
    /// Empty collections, which old servers sometimes wrote. Redis skips them too.
    var empty = 0
    /// Keys that the server rejected.
    var refused = 0
    /// The first rejected key and its error.
    var firstRefusal: (key: [UInt8], error: String)?
    /// Unsupported items in order of appearance. `name` is a key in the JSON output and must not change; the text shows `label`.
    var unsupported: [(name: String, label: String, count: Int)] = []
    /// The label of keys among those items that a live import can't skip, because it would not recognize their commands.
    var unskippableKeys: String?
    var libraries = ImportedLibraries()
    var indexes: ImportedIndexes = ImportedIndexes()
    var seconds = 0.0

    var account: KeyAccount {
        var account: KeyAccount = selection
        account.written = imported
        account.leaveOut(kept, as: .existing)
        account.leaveOut(expired, as: .expired)
        account.leaveOut(empty, as: .empty)
        account.leaveOut(refused, as: .refused)
        return account
    }

    /// Counts an unsupported item.
    mutating func skip(_ name: String, label: String? = nil) {
        if let index = unsupported.firstIndex(where: { $0.name == name }) {
            unsupported[index].count += 1
        } else {
            unsupported.append((name, label ?? name, 1))
        }
    }

    /// Counts an error reply for a key. `problem` is the value's decoding error, if known.
    mutating func note(refusal error: String, _ problem: RDBError? = nil, key: ByteView) {
        if ErrorCode(ofText: error) == .busyKey {
            kept += 1
        } else if problem == .empty {
            empty += 1
        } else {
            refused += 1
            if firstRefusal != nil { return }
            firstRefusal = (
                key.slice(0, min(key.count, 100)).array, error + (problem.map { ": \($0.text)" } ?? "")
            )
        }
    }

    /// The exit code: 0 if everything that the operator asked for was imported, otherwise 1.
    func exitCode(skipsUnsupported: Bool) -> Int32 {
        let failures: Int = refused + kept + libraries.kept + libraries.refused + indexes.failures.count
        return failures == 0 && (unsupported.isEmpty || skipsUnsupported) ? 0 : 1
    }

    var fields: Fields {
        let refusal: Fields? = firstRefusal.map { ["key": String(decoding: $0.key, as: UTF8.self), "error": $0.error] }
        let fields: Fields = [
            "file": path, "version": version, "facts": Fields(facts), "keys": keys, "databases": databases, "imported": imported,
            "kept": kept, "expired": expired, "empty": empty, "refused": refused, "firstRefusal": refusal,
            "libraries": libraries.fields, "unsupported": Fields(unsupported.map { ($0.name, $0.count) }),
            "seconds": decimal(seconds, 3), "searchIndexes": indexes.fields,
        ]
        return fields + account.fields + numbers.fields
    }

    var text: String {
        let versions = [("redis-ver", "redis"), ("valkey-ver", "valkey")]
        let origin =
            versions.compactMap { name, server in
                facts.first { $0.name == name }.map {
                    ", \(server) " + $0.value.filter { $0.isLetter || $0.isNumber || ".-".contains($0) }
                }
            }.first ?? ""
        var lines = [
            "imported \(grouped(Double(imported))) of \(grouped(Double(keys))) keys from '\(path)' "
                + "(RDB version \(version)\(origin)) in \(fixed(seconds, 1)) s"
        ]
        if kept > 0 { lines.append("  \(kept) already existed and were kept; --replace overwrites them") }
        if expired > 0 { lines.append("  \(expired) had expired") }
        if empty > 0 { lines.append("  \(empty) were empty collections and were skipped") }
        if let firstRefusal {
            lines.append("  \(refused) were refused; the first, \(ReplyText.quoted(firstRefusal.key)): \(firstRefusal.error)")
        }
        lines += libraries.lines + indexes.lines.map { "  " + $0 }
        for part in unsupported { lines.append("  skipped \(part.count) as unsupported: \(part.label)") }
        lines += numbers.lines.map { "  " + $0 }
        lines.append(account.text)
        return lines.joined(separator: "\n") + "\n"
    }
}
