import Base
import Database
import Structures

/// The values of some of a shard's keys at one moment, in a form that another shard's can be compared with.
struct MovingValues {
    struct Name: Hashable, Comparable, CustomStringConvertible {
        let database: Int
        let key: [UInt8]

        var description: String { "\(abbreviated(key)) of database \(database)" }

        static func < (a: Name, b: Name) -> Bool {
            a.database != b.database ? a.database < b.database : a.key.lexicographicallyPrecedes(b.key)
        }
    }

    fileprivate struct Field: Equatable {
        let value: Reply
        let expiryTime: Int64?
    }

    struct Value {
        let expiryTime: Int64?
        fileprivate let version: UInt64
        /// A hash has its fields instead, because each shard expires them by its own clock.
        fileprivate var digest: Digest?
        fileprivate var fields: [[UInt8]: Field] = [:]
        /// Of the stored fields, which include the expired ones that are not yet removed.
        fileprivate var earliestFieldExpiryTime: Int64?
        fileprivate var encoding: String
        /// The names and values of XINFO STREAM FULL.
        fileprivate var streamInfo: [Reply] = []
    }

    private(set) var values: [Name: Value] = [:]
    /// The log's time, in ms.
    private let time: Int64

    /// - Parameter earlier: from the same shard. Keys whose version is the same are not read again.
    init(of state: StateMachine, reusing earlier: MovingValues?, where isSelected: (ByteView) -> Bool) {
        time = state.time.milliseconds
        var found: [(name: Name, entry: StoredKey)] = []
        for database in 0..<Execution.databases {
            state.forEachEntry(database) {
                if isSelected($0.key) { found.append((Name(database: database, key: $0.key.array), $0)) }
            }
        }
        for (name, entry) in found {
            // A stream's groups change without a new version.
            let known: Value? = earlier?.values[name].flatMap { $0.version == entry.version && entry.type != .stream ? $0 : nil }
            values[name] = known ?? Self.read(entry, name, state)
        }
    }

    private static func read(_ entry: StoredKey, _ name: Name, _ state: StateMachine) -> Value {
        func ask(_ command: String, _ rest: [[UInt8]] = []) -> Reply {
            StateReader(state).ask(command.split(separator: " ").map { Array($0.utf8) } + [name.key] + rest, in: name.database)
        }
        var value: Value = Value(expiryTime: entry.expiryTime, version: entry.version, encoding: "\(entry.encodingName)")
        if entry.type == .stream {
            value.streamInfo = ask("XINFO STREAM", ["FULL", "COUNT", "0"].map { Array($0.utf8) }).elements ?? []
        }
        if entry.type != .hash {
            value.digest = state.digest(of: entry, seed: 1)
            return value
        }
        if entry.hasFieldExpiries { value.earliestFieldExpiryTime = (entry.collection as? HashValue)?.earliestFieldExpiryTime }
        let pairs: [Reply] = ask("HGETALL").elements ?? []
        let fields: [[UInt8]] = stride(from: 0, to: pairs.count, by: 2).map {
            if case .bulk(let bytes) = pairs[$0] { bytes } else { [] }
        }
        let times: [Reply]? =
            entry.hasFieldExpiries && !fields.isEmpty
            ? ask("HPEXPIRETIME", ["FIELDS", "\(fields.count)"].map { Array($0.utf8) } + fields).elements : nil
        for (place, field) in fields.enumerated() {
            let expiryTime: Int64? = times?[place].wholeNumber.flatMap { $0 < 0 ? nil : $0 }
            value.fields[field] = Field(value: pairs[2 * place + 1], expiryTime: expiryTime)
        }
        return value
    }

    /// The value without what has expired by then.
    private func value(of name: Name, at time: Int64) -> Value? {
        guard var value = values[name], value.expiryTime ?? .max > time else { return nil }
        if value.digest != nil { return value }
        value.fields = value.fields.filter { $0.value.expiryTime ?? .max > time }
        let losesLastTTL: Bool =
            value.earliestFieldExpiryTime ?? .max <= time && value.fields.values.allSatisfy { $0.expiryTime == nil }
        if losesLastTTL && value.encoding == "listpackex" { value.encoding = "listpack" }
        return value.fields.isEmpty ? nil : value
    }

    /// Describes the first difference that expiry by either clock does not explain. Only the given keys of `original` count.
    ///
    /// - Parameter handedOver: another shard's time, if the target may have removed what was due by then.
    func difference(from original: MovingValues, among isSelected: (Name) -> Bool, handedOver: Int64 = .min, _ world: World)
        -> String?
    {
        if difference(from: original, among: isSelected, at: .min, world) == nil { return nil }
        let lasting: String? = difference(from: original, among: isSelected, at: max(time, original.time, handedOver), world)
        return world.tolerates(.expiryByOtherClock, if: lasting == nil) ? nil : lasting
    }

    private func difference(from original: MovingValues, among isSelected: (Name) -> Bool, at time: Int64, _ world: World)
        -> String?
    {
        for name in Set(values.keys).union(original.values.keys.filter(isSelected)).sorted() {
            switch (original.value(of: name, at: time), value(of: name, at: time)) {
            case (nil, nil): continue
            case (_, nil): return "the key \(name) is missing"
            case (nil, _): return "the key \(name) should not exist"
            case (let old?, let new?):
                let difference: String? = Self.difference(old, new) ?? streamDifference(old, of: original, new, world)
                if let difference { return "the key \(name) has \(difference)" }
            }
        }
        return nil
    }

    /// For values with equal digests. Those cover a stream's nodes and all its idempotent ids, expired or not.
    private func streamDifference(_ old: Value, of original: MovingValues, _ new: Value, _ world: World) -> String? {
        let (wanted, found): ([Reply], [Reply]) = (old.streamInfo, new.streamInfo)
        if wanted.count != found.count { return "the description \(found), not \(wanted)" }
        for place in wanted.indices where wanted[place] != found[place] {
            guard place % 2 == 1, case .bulk(let bytes) = wanted[place - 1] else {
                return "\(found[place]), not \(wanted[place])"
            }
            let name: String = String(decoding: bytes, as: UTF8.self)
            let isLower: Bool = found[place].wholeNumber ?? 0 < wanted[place].wholeNumber ?? 0
            let laterHasFewer: Bool = isLower ? time > original.time : time < original.time
            if world.tolerates(.idsByOtherClock, if: ["pids-tracked", "iids-tracked"].contains(name) && laterHasFewer) {
                continue
            }
            return "\(name) \(found[place]), not \(wanted[place])"
        }
        return nil
    }

    private static func difference(_ old: Value, _ new: Value) -> String? {
        if old.expiryTime != new.expiryTime { return "the expiry time \(new.expiryTime ?? -1), not \(old.expiryTime ?? -1)" }
        if old.encoding != new.encoding { return "the encoding \(new.encoding), not \(old.encoding)" }
        if old.digest != new.digest { return "another value" }
        let fields: [[UInt8]] = Set(old.fields.keys).union(new.fields.keys).filter { old.fields[$0] != new.fields[$0] }
        return fields.min { $0.lexicographicallyPrecedes($1) }.map { "another field \(abbreviated($0))" }
    }
}
