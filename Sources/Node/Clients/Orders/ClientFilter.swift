import Base
import Database
import RESP

/// The filters of CLIENT LIST and CLIENT KILL, as in Valkey 9.1. A connection must match all that are given. If a filter is
/// repeated, the last one counts.
struct ClientFilter {
    struct Invalid: Error {
        let text: String

        init(_ text: String) { self.text = "ERR " + text }

        static let syntax: Invalid = Invalid("syntax error")
    }

    private typealias Test = (ClientConnection) -> Bool

    /// The letters of `flags=` in Valkey. No connection of Coracle has some of them.
    private static let flagLetters: String = "ABEIMNOPRSTUbcdeirtux"

    /// The ids of the filter ID.
    private(set) var ids: [UInt64] = []
    private var excludedIDs: [UInt64] = []
    /// By the filter's lower-case name.
    private var tests: [(name: String, test: Test)] = []
    private let arguments: Arguments
    private let caller: ClientConnection?
    private let now: Instant
    private let subscribers: Subscribers
    private let describer: ClientDescriber
    private let users: Users
    private let isKill: Bool

    /// Reads the arguments after the subcommand.
    ///
    /// - Parameter caller: nil if another node has the connection that has sent them.
    init(
        _ arguments: Arguments, of caller: ClientConnection?, at now: Instant, _ subscribers: Subscribers,
        _ describer: ClientDescriber, _ users: Users, isKill: Bool
    ) throws(Invalid) {
        self.arguments = arguments
        self.caller = caller
        self.now = now
        self.subscribers = subscribers
        self.describer = describer
        self.users = users
        self.isKill = isKill
        if isKill { set("skipme", Self.skipping(caller)) }
        var index: Int = 2
        var followsIDs: Bool = false
        while index < arguments.count {
            let name: String = arguments[index].text.lowercased()
            if index + 1 < arguments.count && (name == "id" || name == "not-id") {
                index = try readIDs(from: index + 1, areExcluded: name != "id")
                followsIDs = true
                continue
            }
            guard index + 1 < arguments.count, let test = try test(name, arguments[index + 1]) else {
                throw followsIDs && !isKill ? invalidID : .syntax
            }
            set(name, test)
            followsIDs = false
            index += 2
        }
    }

    /// Whether an id or an address restricts it to the connections of one node.
    var isForOneNode: Bool { !ids.isEmpty || tests.contains { $0.name == "addr" || $0.name == "laddr" } }

    func select(from connections: [ClientConnection]) -> [ClientConnection] {
        let (included, excluded): (Set<UInt64>, Set<UInt64>) = (Set(ids), Set(excludedIDs))
        return connections.filter { (connection: ClientConnection) -> Bool in
            (included.isEmpty || included.contains(connection.id.rawValue)) && !excluded.contains(connection.id.rawValue)
                && tests.allSatisfy { $0.test(connection) }
        }
    }

    private mutating func set(_ name: String, _ test: @escaping Test) {
        tests.removeAll { $0.name == name }
        tests.append((name, test))
    }

    private static func skipping(_ caller: ClientConnection?) -> Test { { $0 !== caller } }

    // MARK: ids

    private var invalidID: Invalid { Invalid(isKill ? "client-id should be greater than 0" : "Invalid client ID") }

    /// Reads ids up to the first argument that is not a number, and returns its index.
    private mutating func readIDs(from first: Int, areExcluded: Bool) throws(Invalid) -> Int {
        var found: [UInt64] = []
        while first + found.count < arguments.count, let id = parseInteger(arguments[first + found.count]) {
            if id <= 0 { throw invalidID }
            found.append(UInt64(id))
        }
        if found.isEmpty { throw invalidID }
        if areExcluded {
            excludedIDs += found
        } else {
            // Valkey adds to the earlier ids. A CLIENT KILL that works in Redis must not close more connections here.
            if isKill { ids = [] }
            ids += found
        }
        return first + found.count
    }

    // MARK: the other filters

    /// Nil if there is no filter of that name.
    private func test(_ name: String, _ value: ByteView) throws(Invalid) -> Test? {
        switch name {
        case "skipme":
            if value.equalsIgnoringCase("yes") { return Self.skipping(caller) }
            if value.equalsIgnoringCase("no") { return { _ in true } }
            throw .syntax
        case "maxage", "idle":
            guard let seconds = parseInteger(value) else { throw Invalid("\(name) is not an integer or out of range") }
            if seconds <= 0 { throw Invalid("\(name) should be greater than 0") }
            let (now, isAge): (Instant, Bool) = (now, name == "maxage")
            return { (now - (isAge ? $0.openedAt : $0.activity.lastCommandAt)).rawValue / 1_000_000_000 >= UInt64(seconds) }
        default:
            let isNegated: Bool = name.hasPrefix("not-")
            guard let test = try property(isNegated ? String(name.dropFirst(4)) : name, value, isNegated: isNegated) else {
                return nil
            }
            return { test($0) != isNegated }
        }
    }

    /// The filters that can be negated. `isNegated` only affects the texts of errors.
    private func property(_ name: String, _ value: ByteView, isNegated: Bool) throws(Invalid) -> Test? {
        let (text, bytes): (String, [UInt8]) = (value.text, value.array)
        let label: String = (isNegated ? "NOT-" : "") + name.uppercased()
        func letters(of known: String) throws(Invalid) -> [UInt8] {
            if bytes.allSatisfy({ known.utf8.contains($0) }) { return known.utf8.filter { bytes.contains($0) } }
            throw Invalid("Unknown \(name) found in the \(isNegated ? label : "provided") filter: \(text)")
        }
        switch name {
        case "addr": return { $0.address == text }
        case "laddr": return { $0.localAddress == text }
        case "ip": return { ClientAddress.host(of: $0.address) == text }
        // An empty name stands for none, and matches nothing.
        case "name": return { !bytes.isEmpty && $0.name == bytes }
        case "lib-name": return { !bytes.isEmpty && $0.libraryName == bytes }
        case "lib-ver": return { !bytes.isEmpty && $0.libraryVersion == bytes }
        case "type": return try type(text)
        case "user":
            if users[name: bytes] == nil { throw Invalid("No such user '\(text)'") }
            return { [describer] in describer.userName(of: $0) == bytes }
        case "db":
            guard let number = parseInteger(value) else { throw Invalid("\(label) is not an integer or out of range") }
            if number < 0 || number >= Int64(Execution.databases) {
                throw Invalid("\(label) number should be between 0 and \(Execution.databases - 1)")
            }
            return { $0.database == Int(number) }
        case "flags":
            let wanted: [UInt8] = try letters(of: Self.flagLetters)
            return { [describer] (connection: ClientConnection) -> Bool in
                let flags: String = describer.flags(of: connection)
                return wanted.allSatisfy { flags.utf8.contains($0) }
            }
        case "capa":
            let isEmpty: Bool = try letters(of: "r").isEmpty
            return { isEmpty || $0.acceptsRedirects }
        default: return nil
        }
    }

    private func type(_ name: String) throws(Invalid) -> Test {
        switch name.lowercased() {
        case "normal": return { [subscribers] in !subscribers.isSubscribed($0) }
        case "pubsub": return { [subscribers] in subscribers.isSubscribed($0) }
        // Nodes are not clients of each other.
        case "master", "primary", "replica", "slave": return { _ in false }
        default: throw Invalid("Unknown client type '\(name)'")
        }
    }
}
