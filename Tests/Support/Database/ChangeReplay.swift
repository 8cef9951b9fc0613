import Base
import Testing

@testable import Database
@testable import Structures

/// An entry of a change stream.
struct Change {
    let id: String
    let fields: [(name: String, value: String)]

    subscript(name: String) -> String? { fields.first { $0.name == name }?.value }

    /// The event, the key and the details. A full stop ends a transaction.
    var summary: String {
        let details: [String] = fields.dropFirst(4).map { "\($0.name)=\($0.value.prefix(40))" }
        let words: [String] = [self["event"]!, self["key"]!] + details
        return words.filter { !$0.isEmpty }.joined(separator: " ") + (self["last"] == "1" ? "." : "")
    }
}

extension StateMachine {
    /// Empty unless the key holds a stream.
    func changeEntries(_ key: String, in database: Int = 0) -> [Change] {
        guard let entry = Array(key.utf8).withView({ execution.keyspaces[database].find($0) }), entry.holds(.stream),
            let stream = entry.collection as? StreamValue
        else { return [] }
        var changes: [Change] = []
        stream.entries.forEach { entry in
            var fields: [(name: String, value: String)] = []
            entry.forEachField { fields.append(($0.withBytes { $0.text }, $1.withBytes { $0.text })) }
            changes.append(Change(id: entry.id.withText { $0.text }, fields: fields))
            return true
        }
        return changes
    }
}

/// A consumer that rebuilds the keys from a stream with VALUES, and objects to an entry that is missing, doubled or out of order.
struct ChangeReplay {
    struct Key: Equatable {
        var type: String
        var expires: String?
        /// A string's value has the empty name. Nil if an entry has omitted it.
        var content: [String: String]?
    }

    private(set) var keys: [String: Key] = [:]
    private(set) var problems: [String] = []

    init(_ changes: [Change]) {
        var position: String = "0-0"
        for change in changes {
            if change["previous"] != position || change["event"] == "lost" { problems.append("a gap at \(change.summary)") }
            position = change.id
            if change["type"] != nil { apply(change) }
        }
    }

    private mutating func apply(_ change: Change) {
        let (name, event, type): (String, String, String) = (change["key"]!, change["event"]!, change["type"]!)
        let old: Key? = keys[name]
        if event == "expired" && (old?.expires == nil || old?.expires != change["expires"]) {
            problems.append("\(change.summary) follows \(String(describing: old))")
        }
        // Only the keys that begin with `n` are counters that nothing else writes.
        if name.hasPrefix("n") && Int(change["value"] ?? "") != (Int(old?.content?[""] ?? "") ?? 0) + 1 {
            problems.append("\(change.summary) follows \(String(describing: old))")
        }
        if type == "none" || ["del", "expired", "evicted"].contains(event) {
            keys[name] = nil
            return
        }
        var key: Key = Key(type: type, expires: change["expires"], content: [:])
        if let old, event.hasPrefix("h") || event == "expire" || event == "persist" { key.content = old.content }
        for (field, value) in change.fields {
            if field == "value" { key.content = ["": value] }
            if field == "omitted" { key.content = nil }
            if field.hasPrefix("field:") { key.content?[String(field.dropFirst(6))] = value }
            if field.hasPrefix("removed:") { key.content?[String(field.dropFirst(8))] = nil }
        }
        keys[name] = key
    }

    /// Compares it with database 0 of all shards, except for the stream.
    func expectEqualKeys(_ machines: [StateMachine], besides stream: String, sourceLocation: SourceLocation = #_sourceLocation) {
        var (left, problems): ([String: Key], [String]) = (keys, problems)
        for machine in machines {
            machine.forEachEntry(0) { entry in
                if entry.key.text == stream { return }
                var content: [String: String] = [:]
                if entry.isString {
                    content[""] = machine.execution.text(of: entry).text
                } else if let hash = entry.collection as? HashValue {
                    hash.forEachStored { content[$0.withBytes { $0.text }] = $1.withBytes { $0.text } }
                }
                let copy: Key? = left.removeValue(forKey: entry.key.text)
                let real: Key = Key(
                    type: "\(entry.type.name)", expires: entry.expiryTime.map { "\($0)" },
                    content: copy?.content == nil ? nil : content)
                if copy != real { problems.append("\(entry.key.text) is \(real), not \(String(describing: copy))") }
            }
        }
        problems += left.keys.map { "\($0) is gone" }
        if let first = problems.first { Issue.record("\(first.prefix(600))", sourceLocation: sourceLocation) }
    }
}
