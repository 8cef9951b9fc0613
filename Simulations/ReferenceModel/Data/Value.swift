/// A value of any type.
package enum Value: Equatable, Sendable {
    package struct Field: Equatable, Sendable {
        package var name: String
        var text: String
        var expiryTime: Int?
    }

    package struct Member: Equatable, Sendable {
        package var name: String
        var score: Double
    }

    case string(String)
    /// From head to tail.
    case list([String])
    case hash([Field])
    case set([String])
    /// In ascending order.
    case sortedSet([Member])
    case stream(Stream)
    case json(Document)
    case filter(Filter)

    /// As TYPE names it.
    package var type: String {
        switch self {
        case .string: "string"
        case .list: "list"
        case .hash: "hash"
        case .set: "set"
        case .sortedSet: "zset"
        case .stream: "stream"
        case .json: "ReJSON-RL"
        case .filter: "MBbloom--"
        }
    }

    /// The elements, field names, members, items or entry IDs.
    package var names: [String] {
        switch self {
        case .string, .json: []
        case .filter(let filter): filter.items
        case .list(let names), .set(let names): names
        case .hash(let fields): fields.map(\.name)
        case .sortedSet(let members): members.map(\.name)
        case .stream(let stream): stream.entries.map(\.id.text)
        }
    }

    /// Whether it is a collection that can't exist.
    var isEmpty: Bool { [.list([]), .hash([]), .set([]), .sortedSet([])].contains(self) }

    /// The letter for its commands in `notify-keyspace-events`.
    var eventClass: Character {
        switch self {
        case .string: "$"
        case .list: "l"
        case .hash: "h"
        case .set: "s"
        case .sortedSet: "z"
        case .stream: "t"
        case .json, .filter: "d"
        }
    }
}

/// A change of a key or a keyspace event, for the features that react to them.
package struct Change: Sendable {
    package enum Kind: Sendable {
        /// The key's value or TTL has changed. This breaks watches and invalidates caches.
        case value
        /// Only a keyspace event, such as `new` or `keymiss`.
        case event
        /// A stream's consumer groups have changed.
        case groups
        /// Some of a hash's fields were removed after they had expired. This invalidates caches.
        case fieldExpiry
        /// The database was flushed or swapped. A swap yields a change for each of its databases. The key is empty.
        case flush, swap
    }

    package var kind: Kind
    package var database: Int
    package var key: String
    /// The name of the keyspace event, such as `set`, `del` or `expired`; empty if there is none.
    package var event: String
    /// The event's letter in `notify-keyspace-events`.
    package var eventClass: Character
    /// Whether expiry caused it, and not a client.
    package var isExpiry: Bool = false
    /// Whether entries of a stream became pending, were released or got another delivery time.
    var wakesClaimers: Bool = false
    /// XNACK is the only change of a group that invalidates caches.
    var isRelease: Bool = false
}
