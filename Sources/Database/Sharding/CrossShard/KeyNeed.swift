import Base
import RESP
import Structures

/// What the home must learn about a key from the vote of its shard.
///
///     UInt8 `Kind` | UInt8 database | varint length, `argument`
struct KeyNeed {
    /// Raw values are part of the log format.
    enum Kind: UInt8 {
        /// Its value in each database.
        case value = 0
        /// It is only overwritten or deleted, so the vote has a placeholder: an empty string with its expiry time.
        case standIn = 1

        // The answer to the others is a `Finding`.

        case existence = 2
        case list = 3
        /// The first or last element of a list.
        case head = 4
        case tail = 5
        /// Whether a set has the member in `argument`.
        case member = 6
        case stream = 7
        /// Whether a stream has the consumer group in `argument`.
        case group = 8
    }

    /// One byte for the `State`, then the element that was asked for.
    struct Finding {
        /// Raw values are part of the log format.
        enum State: UInt8 {
            case absent = 0
            case wrongType = 1
            /// The value lacks the member or group.
            case lacking = 2
            case found = 3
        }

        let state: State
        var element: [UInt8] = []

        var encoded: [UInt8] { [state.rawValue] + element }
    }

    let kind: Kind
    var database: Int = 0
    var argument: [UInt8] = []

    /// A value that no command of the transaction changes. Earlier releases ignore its argument.
    static var readValue: KeyNeed { KeyNeed(kind: .value, argument: [1]) }

    /// The same, but a script or SORT_RO may also read other keys with its tag.
    static var readTag: KeyNeed { KeyNeed(kind: .value, argument: [2]) }

    var readsTag: Bool { kind == .value && argument == [2] }

    /// Only XREAD asks for `stream`.
    var isOnlyRead: Bool { kind == .stream || kind == .value && !argument.isEmpty }

    var wantsFinding: Bool { kind != .value && kind != .standIn }

    func append(to buffer: ByteBuffer) {
        buffer.append([kind.rawValue, UInt8(database)])
        buffer.append(word: argument)
    }

    /// The answer holds until the commit, because the key is locked and its share runs at the same log time.
    func finding(for key: ByteView, _ execution: Execution) -> Finding {
        guard let entry = execution.removingExpiredData(of: key, in: execution.keyspaces[database]) else {
            return Finding(state: .absent)
        }
        let wrongType: Finding = Finding(state: .wrongType)
        switch kind {
        case .value, .standIn, .existence: return Finding(state: .found)
        case .list: return entry.holds(.list) ? Finding(state: .found) : wrongType
        case .stream: return entry.holds(.stream) ? Finding(state: .found) : wrongType
        case .head, .tail:
            guard entry.holds(.list) else { return wrongType }
            let list: ListValue = unsafeDowncast(entry.collection, to: ListValue.self)
            return withExtendedLifetime(list) {
                Finding(state: .found, element: list.element(at: kind == .head ? 0 : list.count - 1).withBytes { $0.array })
            }
        case .member:
            guard entry.holds(.set) else { return wrongType }
            let set: SetValue = unsafeDowncast(entry.collection, to: SetValue.self)
            let isMember: Bool = argument.withView { set.contains(PackedElement(raw: $0), seed: execution.seed) }
            return Finding(state: isMember ? .found : .lacking)
        case .group:
            guard entry.holds(.stream) else { return wrongType }
            let stream: StreamValue = unsafeDowncast(entry.collection, to: StreamValue.self)
            return Finding(state: argument.withView { stream.group($0) != nil } ? .found : .lacking)
        }
    }
}

extension KeyNeed {
    init?(_ reader: inout ByteReader) {
        guard let kind = reader.integer(UInt8.self).flatMap(Kind.init), let database = reader.integer(UInt8.self),
            database < Execution.databases, let argument = reader.word()
        else { return nil }
        self.init(kind: kind, database: Int(database), argument: argument.array)
    }
}

extension KeyNeed.Finding {
    init?(encoded: [UInt8]) {
        guard let state = encoded.first.flatMap(State.init) else { return nil }
        self.init(state: state, element: Array(encoded.dropFirst()))
    }
}
