import Base
import Database
import Structures

/// Describes how two states differ, for a reader who must find the rule that has caused it.
package enum StateDifference {
    /// Nil if the states are equal.
    package static func describe(_ today: StateMachine, previous: StateMachine) -> String? {
        if today.digest() == previous.digest() { return nil }
        let (ours, theirs): ([Name: String], [Name: String]) = (contents(of: today), contents(of: previous))
        let names: [Name] = Set(ours.keys).union(theirs.keys).filter { ours[$0] != theirs[$0] }.ordered()
        if names.isEmpty { return "the sessions, the fragments of large commands or the log's time differ" }
        let lines: [String] = names.prefix(5).map {
            "\($0.text) is \(ours[$0] ?? "absent") today, and \(theirs[$0] ?? "absent") in the previous release"
        }
        return lines.joined(separator: "; ") + (names.count > 5 ? "; \(names.count - 5) more differ" : "")
    }

    /// A key or a counter.
    private struct Name: Hashable, Comparable {
        let database: Int
        let key: [UInt8]
        let text: String

        static func < (a: Name, b: Name) -> Bool {
            a.database != b.database ? a.database < b.database : a.key.lexicographicallyPrecedes(b.key)
        }
    }

    private static func contents(of state: StateMachine) -> [Name: String] {
        var contents: [Name: String] = [:]
        let scratch: ByteBuffer = ByteBuffer(capacity: 32)
        for (database, keyspace) in state.internals.keyspaces.enumerated() {
            keyspace.forEachEntry { (entry: StoredKey) in
                let key: [UInt8] = entry.key.array
                let digest: String = String(keyspace.content(entry, scratch).low & 0xFFFF_FFFF, radix: 16)
                let expiry: String = entry.expiryTime.map { ", expiry time \($0)" } ?? ""
                contents[Name(database: database, key: key, text: text(of: key, in: database))] =
                    "(\(entry.type), digest \(digest), version \(entry.version)\(expiry))"
            }
        }
        let counters: [(String, String)] =
            [("the change counter", "\(state.changes)")] + state.serializedParameters.map { ("\($0.name)", "\($0.value)") }
        for (name, value) in counters { contents[Name(database: .max, key: Array(name.utf8), text: name)] = value }
        return contents
    }

    private static func text(of key: [UInt8], in database: Int) -> String {
        if database < Execution.databases { return "key \(abbreviated(key)) in database \(database)" }
        let kind: String = SystemKeyKind(rawValue: key[0]).map { "\($0)" } ?? "\(key[0])"
        return "system key \(kind) \(abbreviated(Array(key.dropFirst())))"
    }
}
