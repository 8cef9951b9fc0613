import Base
import Client
import Database

/// The keys added, removed and changed between two states. It counts all of them and lists the first few by name.
package struct KeyspaceDifference: Equatable, Sendable {
    /// A summary of a key's value.
    package struct Value: Equatable, Sendable {
        /// The value's type, as reported by TYPE.
        package var type: String
        /// The bytes of a string or of a JSON document's encoding, or the number of elements, fields or members in a collection.
        package var size: Int
        /// The cluster's change counter when the key was last modified.
        package var version: UInt64
        /// The expiry time, in Unix milliseconds.
        package var deadline: Int64?
    }

    /// A key that differs. `before` or `after` is nil if the key does not exist on that side.
    package struct Key: Equatable, Sendable {
        package var database: Int
        package var name: [UInt8]
        package var before: Value?
        package var after: Value?

        /// Orders keys by database, then by name.
        fileprivate static func precedes(_ a: Key, _ b: Key) -> Bool {
            a.database != b.database ? a.database < b.database : a.name.lexicographicallyPrecedes(b.name)
        }
    }

    /// The added, the removed or the changed keys.
    package struct Group: Equatable, Sendable {
        package private(set) var count = 0
        /// The first keys, sorted by database and name, up to the limit.
        package private(set) var first: [Key] = []

        package init() {}

        /// Counts a key, and stores it if it sorts among the first `limit`.
        package mutating func add(_ key: Key, limit: Int) {
            count += 1
            if first.count == limit {
                guard let last = first.last, Key.precedes(key, last) else { return }
                first.removeLast()
            }
            var (low, high) = (0, first.count)
            while low < high {
                let middle = (low + high) / 2
                if Key.precedes(first[middle], key) { low = middle + 1 } else { high = middle }
            }
            first.insert(key, at: low)
        }

        fileprivate mutating func add(_ other: Group, limit: Int) {
            for key in other.first { add(key, limit: limit) }
            count += other.count - other.first.count
        }
    }

    package var added = Group()
    package var removed = Group()
    package var changed = Group()
    /// The number of keys that are identical in both states.
    package var equal = 0

    package init() {}

    /// Compares two states key by key. It uses value digests, because versions are not comparable across clusters.
    ///
    /// - Parameters:
    ///   - slots: it compares only the keys that each state's placement rules put into that state's slots.
    ///   - limit: the number of keys to list in each group.
    package init(
        from before: StateMachine, to after: StateMachine, in slots: (before: SlotSet, after: SlotSet) = (.all, .all), limit: Int
    ) {
        func isCompared(_ key: ByteView) -> Bool {
            slots.before.contains(key, before.sharding.rules) && slots.after.contains(key, after.sharding.rules)
        }
        // Any seed works, as long as both sides use the same one.
        let seed = before.seed
        for database in 0..<Execution.databases {
            before.forEachEntry(database) { old in
                if !isCompared(old.key) { return }
                guard let new = after.entry(of: old.key, database) else {
                    removed.add(KeyspaceDifference.key(database, old, nil), limit: limit)
                    return
                }
                if before.digest(of: old, seed: seed) == after.digest(of: new, seed: seed) {
                    equal += 1
                } else {
                    changed.add(KeyspaceDifference.key(database, old, new), limit: limit)
                }
            }
            after.forEachEntry(database) { new in
                if isCompared(new.key) && before.entry(of: new.key, database) == nil {
                    added.add(KeyspaceDifference.key(database, nil, new), limit: limit)
                }
            }
        }
    }

    /// Adds the difference of other keys.
    package mutating func add(_ other: KeyspaceDifference, limit: Int) {
        added.add(other.added, limit: limit)
        removed.add(other.removed, limit: limit)
        changed.add(other.changed, limit: limit)
        equal += other.equal
    }

    private static func key(_ database: Int, _ old: StoredKey?, _ new: StoredKey?) -> Key {
        let name = (old ?? new)?.key.array ?? []
        return Key(database: database, name: name, before: old.map(value), after: new.map(value))
    }

    private static func value(_ entry: StoredKey) -> Value {
        let size: Int =
            entry.isString || entry.holds(.json) || entry.holds(.filter) ? entry.estimatedBytes : entry.collection.count
        return Value(type: "\(entry.type.name)", size: size, version: entry.version, deadline: entry.expiryTime)
    }
}

// MARK: text

extension KeyspaceDifference {
    /// The counts, followed by the first keys of each group.
    ///
    /// - Parameter comparesVersions: show key versions, which is meaningful only within one cluster.
    package func text(comparesVersions: Bool) -> String {
        func number(_ count: Int) -> String { grouped(Double(count)) }
        var text = "  \(counted(added.count, "key")) added, \(number(removed.count)) removed, "
        text += "\(number(changed.count)) changed, \(number(equal)) unchanged\n"
        for (title, group) in [("added", added), ("removed", removed), ("changed", changed)] where !group.first.isEmpty {
            text += "  \(title):\n"
            for key in group.first {
                text += "    " + (key.database == 0 ? "" : "database \(key.database) ") + ReplyText.quoted(key.name) + ": "
                let values = [key.before, key.after].compactMap { $0 }.map { describe($0, comparesVersions: comparesVersions) }
                text += values.joined(separator: " -> ") + "\n"
            }
            if group.count > group.first.count {
                text += "    … and \(grouped(Double(group.count - group.first.count))) more (--keys)\n"
            }
        }
        return text
    }

    private func describe(_ value: Value, comparesVersions: Bool) -> String {
        let unit =
            switch value.type {
            case "string", "ReJSON-RL", "MBbloom--": value.size == 1 ? "byte" : "bytes"
            case "hash": value.size == 1 ? "field" : "fields"
            case "set", "zset": value.size == 1 ? "member" : "members"
            case "stream": value.size == 1 ? "entry" : "entries"
            default: value.size == 1 ? "element" : "elements"
            }
        var text = "\(value.type), \(value.size) \(unit)"
        if comparesVersions { text += ", version \(value.version)" }
        if let deadline = value.deadline { text += ", expires \(UTC.text(milliseconds: deadline))" }
        return text
    }

    package var fields: Fields {
        func value(_ value: Value) -> Fields {
            ["type": value.type, "size": value.size, "version": value.version, "deadline": value.deadline]
        }
        func group(_ group: Group) -> Fields {
            let keys: [Fields] = group.first.map { key in
                [
                    "database": key.database, "name": String(decoding: key.name, as: UTF8.self), "before": key.before.map(value),
                    "after": key.after.map(value),
                ]
            }
            return ["count": group.count, "keys": keys]
        }
        return ["added": group(added), "removed": group(removed), "changed": group(changed), "equal": equal]
    }
}
