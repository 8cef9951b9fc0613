import Base
import Client
import Database

/// What became of the libraries of functions in a file.
struct ImportedLibraries {
    /// In the file.
    var count = 0
    private(set) var imported = 0
    /// Were there already.
    private(set) var kept = 0
    /// What the server said first when it refused one.
    private(set) var firstRefusal: String?

    /// Notes the reply to one of them; nil: it was taken.
    mutating func note(_ error: String?) {
        if error == nil {
            imported += 1
        } else if error?.hasPrefix("ERR Library ") == true && error?.hasSuffix(" already exists") == true {
            kept += 1
        } else if firstRefusal == nil {
            firstRefusal = error
        }
    }

    var json: String {
        JSON.object([
            ("count", "\(count)"), ("imported", "\(imported)"), ("kept", "\(kept)"), ("refused", "\(count - imported - kept)"),
            ("firstRefusal", firstRefusal.map(JSON.string) ?? "null"),
        ])
    }

    /// Nothing where the file has none.
    var lines: [String] {
        if count == 0 { return [] }
        var lines = ["  \(imported) of \(count) function libraries were loaded"]
        if kept > 0 { lines.append("  \(kept) libraries already existed and were kept; --replace overwrites them") }
        if let firstRefusal { lines.append("  \(count - imported - kept) libraries were refused; first error: \(firstRefusal)") }
        return lines
    }
}

/// What became of the keys of a file.
struct ImportReport {
    var path: String
    var version = 0
    /// The facts in the file's head, as "redis-ver".
    var facts: [(name: String, value: String)] = []
    /// Keys in the file, of the chosen databases.
    var keys = 0
    var databases: [Int] = []
    var imported = 0
    /// Were there already.
    var kept = 0
    /// Had a deadline that has passed.
    var expired = 0
    /// Collections without elements, which old servers sometimes left behind. They are no keys, and Redis leaves them out, too.
    var empty = 0
    /// The server said no.
    var refused = 0
    /// What it said first, and of which key.
    var firstRefusal: (key: [UInt8], error: String)?
    /// What can't be taken, by name, in order of appearance.
    var unsupported: [(name: String, label: String, count: Int)] = []
    var libraries = ImportedLibraries()
    var seconds = 0.0

    /// Counts something that can't be taken.
    mutating func skip(_ name: String, label: String? = nil) {
        if let index = unsupported.firstIndex(where: { $0.name == name }) {
            unsupported[index].count += 1
        } else {
            unsupported.append((name, label ?? name, 1))
        }
    }

    /// Notes the error that was the reply to a key, and what is wrong with its value where that is known.
    mutating func note(refusal error: String, _ problem: RDBError? = nil, key: ByteView) {
        if error.hasPrefix("BUSYKEY ") {
            kept += 1
        } else if problem == .empty {
            empty += 1
        } else {
            refused += 1
            if firstRefusal != nil { return }
            firstRefusal = (key.slice(0, min(key.count, 100)).array, error + (problem.map { ": \($0.text)" } ?? ""))
        }
    }

    /// 0 when everything came over, as far as the operator asked for it.
    func exitCode(skipsUnsupported: Bool) -> Int32 {
        refused == 0 && kept == 0 && libraries.imported == libraries.count && (unsupported.isEmpty || skipsUnsupported) ? 0 : 1
    }

    var json: String {
        JSON.object([
            ("file", JSON.string(path)), ("version", "\(version)"),
            ("facts", JSON.object(facts.map { ($0.name, JSON.string($0.value)) })), ("keys", "\(keys)"),
            ("databases", "[" + databases.map { "\($0)" }.joined(separator: ",") + "]"), ("imported", "\(imported)"),
            ("kept", "\(kept)"), ("expired", "\(expired)"), ("empty", "\(empty)"), ("refused", "\(refused)"),
            (
                "firstRefusal",
                firstRefusal.map {
                    JSON.object([("key", JSON.string(String(decoding: $0.key, as: UTF8.self))), ("error", JSON.string($0.error))])
                } ?? "null"
            ),
            ("libraries", libraries.json), ("unsupported", JSON.object(unsupported.map { ($0.name, "\($0.count)") })),
            ("seconds", fixed(seconds, 3)),
        ]) + "\n"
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
        lines += libraries.lines
        for part in unsupported { lines.append("  skipped \(part.count) as unsupported: \(part.label)") }
        return lines.joined(separator: "\n") + "\n"
    }
}
