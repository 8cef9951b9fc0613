import Base
import Database
import RESP

/// Per-command properties that the node uses for dispatch, looked up by `Command.index`.
final class CommandTraits {
    /// How `ShortPath` takes a command.
    enum Route: UInt8 {
        case read, write
        /// The same in a sharded cluster, for a command with one key.
        case readOfKey, writeOfKey
        /// The same in an unsharded cluster, for a command that may have several keys, which `Workload` must see.
        case readOfKeys, writeOfKeys
        /// PUBLISH or SPUBLISH in an unsharded cluster: a write, unless its channel may be volatile.
        case message
        /// The command needs decisions of its own.
        case general
    }

    /// Shown in place of a secret.
    static let redacted: String = "(redacted)"

    private let table: CommandTable
    private let locals: [LocalCommand?]
    private let secretHolders: [Bool]
    private let admitted: [Bool]
    private var routes: [Route]

    init(_ table: CommandTable, hasClusterPort: Bool = false, isSharded: Bool = false) {
        self.table = table
        locals = LocalCommand.map(table)
        var holders = [Bool](repeating: false, count: table.indexCount)
        var admitted: [Bool] = holders
        for command in table.indexed {
            switch (locals[command.index], command.access) {
            case (.aclSave, _), (.configSet, _), (_, .migrate), (_, .once), (_, .setParameter), (_, .setUser), (_, .dryRun):
                holders[command.index] = true
            default: holders[command.index] = command.flags.contains(.noAuth)
            }
            admitted[command.index] = holders[command.index] || hasClusterPort && ClusterPort.handles(command)
        }
        secretHolders = holders
        self.admitted = admitted
        routes = Array(repeating: .general, count: table.indexCount)
        setSharded(isSharded)
    }

    /// Call when the cluster has become sharded, or has turned out not to be yet.
    func setSharded(_ isSharded: Bool) {
        for command in table.indexed where !admitted[command.index] {
            routes[command.index] = CommandTraits.route(of: command, isSharded: isSharded)
        }
    }

    private static func route(of command: Command, isSharded: Bool) -> Route {
        let flags: CommandFlags = command.flags
        if !isSharded && (command.kind == .publish || command.kind == .shardPublish) { return .message }
        if flags.contains(.pubsub) || flags.contains(.admin) || flags.contains(.blocking) { return .general }
        if command.runsScript || command.isConditional || command.categories.contains(.transaction) { return .general }
        if command.scope == .local || isSharded && command.placement != .firstKey { return .general }
        if command.placement == .keys { return command.scope == .read ? .readOfKeys : .writeOfKeys }
        return command.scope == .read ? isSharded ? .readOfKey : .read : isSharded ? .writeOfKey : .write
    }

    @inline(__always) func route(_ command: Command) -> Route { routes[command.index] }

    /// Nil for a command that the state machine executes.
    @inline(__always) func local(_ command: Command) -> LocalCommand? { locals[command.index] }

    func isLocal(_ index: Int) -> Bool { locals[index] != nil }

    /// Whether a command may have a password among its arguments, changes the connection's login, or writes the users to a file.
    @inline(__always) func mayHoldSecrets(_ index: Int) -> Bool { secretHolders[index] }

    /// Whether `CommandAdmission` must see a command even if its user is unrestricted.
    @inline(__always) func needsAdmission(_ index: Int) -> Bool { admitted[index] }

    /// The indices of the arguments that are user names and passwords. MONITOR and SLOWLOG don't show them.
    func secretArguments(_ index: Int, _ arguments: Arguments) -> [Int] {
        guard mayHoldSecrets(index), case .command(let command) = table.resolve(arguments) else { return [] }
        func following(_ keywords: [StaticString], count: Int = 1) -> [Int] {
            (2..<max(2, arguments.count)).filter { place in
                (max(1, place - count)..<place).contains { before in
                    keywords.contains { arguments[before].equalsIgnoringCase($0) }
                }
            }
        }
        switch (locals[index], command.access) {
        case (.auth, _): return Array(1..<arguments.count)
        case (.hello, _): return following(["auth"], count: 2)
        case (.migrate, _): return (following(["auth"]) + following(["auth2"], count: 2)).ordered()
        case (.configSet, _), (_, .setParameter):
            return following(["requirepass", AccessParameters.passwordHash, "masterauth", "masteruser"])
        case (_, .setUser): return Array(2..<arguments.count)
        case (_, .once), (_, .dryRun): return wrapsSecrets(command, arguments) ? Array(3..<arguments.count) : []
        default: return []
        }
    }

    /// Whether the command inside KV.ONCE or ACL DRYRUN can contain passwords, whether or not its arguments are valid.
    func wrapsSecrets(_ command: Command, _ arguments: Arguments) -> Bool {
        let first: Int = command.access == .once ? 2 : 3
        guard let outer = table.find(arguments[first]), first + 1 < arguments.count else { return false }
        let inner: Command = table.find(arguments[first + 1], in: outer) ?? outer
        return mayHoldSecrets(inner.index) && inner.access != .setParameter && (inner.access != .once || command.access == .once)
    }
}
