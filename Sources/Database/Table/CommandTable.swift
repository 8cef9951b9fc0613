import Base
import RESP

/// The result of looking up a request's command.
package enum CommandResolution {
    /// A known command with a valid number of arguments.
    case command(Command)
    /// No such command.
    case unknownCommand
    /// The container command exists, but the subcommand does not.
    case unknownSubcommand(container: Command)
    /// A known command with the wrong number of arguments.
    case wrongArgumentCount(Command)
}

/// The table of all implemented commands.
///
/// Lookup is case-insensitive and doesn't allocate. It uses an open-addressed table over the packed, lower-cased bytes of names
/// up to 24 bytes long.
package final class CommandTable: Sendable {
    /// Commands without their subcommands, in the order of their families.
    package let commands: [Command]
    /// Commands and subcommands, by `Command.index`.
    package let indexed: [Command]
    /// Number of commands and subcommands; every `Command.index` is below it.
    package let indexCount: Int
    let scriptCalls: ScriptCallFilter
    private let map: NameMap
    private let shortNames: ShortNameMap
    /// The complete table, if this one is restricted to an older cluster version.
    private let whole: CommandTable?
    /// For containers, by `Command.index`: their subcommands.
    private let subcommandMaps: [NameMap?]
    /// Creates the script runner for a state machine that uses this table.
    let makeScriptRunner: @Sendable (Execution) -> any ScriptRunner
    let makeSearchEngine: @Sendable () -> any SearchEngine
    private let makeFirstUsers: @Sendable (CommandTable) -> Users
    /// The name maps of the older cluster versions that lack some commands, indexed by version number. They are built once,
    /// because every state that is loaded or verified needs them.
    private let earlier: [Maps]

    private typealias Maps = (commands: NameMap, shortNames: ShortNameMap, subcommands: [NameMap?])

    /// Builds a table from command families. Names must be unique. The server's table is `standard`, in the module `Commands`.
    package init(
        families: [[CommandDefinition]],
        makeScriptRunner: @escaping @Sendable (Execution) -> any ScriptRunner = { _ in fatalError("this table has no scripts") },
        makeSearchEngine: @escaping @Sendable () -> any SearchEngine = { fatalError("this table has no search") },
        makeFirstUsers: @escaping @Sendable (CommandTable) -> Users = { Users(table: $0) }
    ) {
        var index = 0
        var commands: [Command] = []
        for family in families {
            for definition in family { commands.append(Command(definition, container: nil, index: &index)) }
        }
        func maps(at number: UInt8) -> Maps {
            let version = max(ClusterVersion(rawValue: number), .first)
            var maps = [NameMap?](repeating: nil, count: index)
            for command in commands where command.isContainer { maps[command.index] = NameMap(command.subcommands, at: version) }
            return (NameMap(commands, at: version), ShortNameMap(commands, at: version), maps)
        }
        indexed = commands.flatMap { [$0] + $0.subcommands }
        let newest = indexed.map(\.definition.version.rawValue).max() ?? 0
        self.commands = commands
        self.makeScriptRunner = makeScriptRunner
        self.makeSearchEngine = makeSearchEngine
        self.makeFirstUsers = makeFirstUsers
        indexCount = index
        scriptCalls = ScriptCallFilter(commands)
        (map, shortNames, subcommandMaps) = maps(at: newest)
        earlier = (0..<newest).map(maps)
        whole = nil
    }

    /// Restricts `table` to a cluster version; commands that were added later are not found.
    private init(_ table: CommandTable, _ maps: Maps, variants: [Command]? = nil) {
        commands = variants ?? table.commands
        indexed = table.indexed
        indexCount = table.indexCount
        scriptCalls = table.scriptCalls
        (map, shortNames, subcommandMaps) = maps
        whole = table
        earlier = []
        makeScriptRunner = table.makeScriptRunner
        makeSearchEngine = table.makeSearchEngine
        makeFirstUsers = table.makeFirstUsers
    }

    /// The complete table, with the commands of all cluster versions.
    package var all: CommandTable { whole ?? self }

    /// This table, restricted to the commands of a cluster version.
    package func at(_ version: ClusterVersion) -> CommandTable {
        let position = Int(version.rawValue)
        return position < all.earlier.count ? CommandTable(all, all.earlier[position]) : all
    }

    /// This table of a cluster version, with each command's `timedVariant`.
    func timed(at version: ClusterVersion) -> CommandTable {
        let variants: [Command] = commands.map { $0.timedVariant ?? $0 }
        return CommandTable(all, (map, ShortNameMap(variants, at: version), subcommandMaps), variants: variants)
    }

    /// The default users, for a state in which no user was ever set.
    var firstUsers: Users { makeFirstUsers(self) }

    /// Looks up a top-level command or container by name.
    package func find(_ name: ByteView) -> Command? { map.find(name).map { commands[$0] } }

    /// Looks up a subcommand of a container.
    package func find(_ name: ByteView, in container: Command) -> Command? {
        guard let map = subcommandMaps[container.index], let found = map.find(name) else { return nil }
        return container.subcommands[found]
    }

    /// Resolves the command that the arguments name. There must be at least one argument.
    package func resolve(_ arguments: Arguments) -> CommandResolution {
        if let command = command(for: arguments.views) { return .command(command.takeUnretainedValue()) }
        guard let found = map.find(arguments[0]) else { return .unknownCommand }
        let command = commands[found]
        if command.isContainer, arguments.count > 1 {
            guard let subcommand = find(arguments[1], in: command) else {
                // A container that is also a command (COMMAND) accepts no arguments other than a subcommand.
                return .unknownSubcommand(container: command)
            }
            if command.definition.hidesSubcommands { return .unknownSubcommand(container: command) }
            return .wrongArgumentCount(subcommand)
        }
        return .wrongArgumentCount(command)
    }

    /// The command that `resolve` finds, or nil for any error. Avoids reference counting: the table keeps its commands alive.
    @inline(__always)
    package func command(for arguments: Arguments.Views) -> Unmanaged<Command>? {
        guard let command = shortNames.find(arguments[0]) ?? anyCommand(for: arguments) else { return nil }
        return command._withUnsafeGuaranteedRef { $0.accepts(argumentCount: arguments.count) } ? command : nil
    }

    @inline(never)
    private func anyCommand(for arguments: Arguments.Views) -> Unmanaged<Command>? {
        guard let found = map.find(arguments[0]) else { return nil }
        let command: Unmanaged<Command> = .passUnretained(commands[found])
        if !command._withUnsafeGuaranteedRef({ $0.isContainer }) || arguments.count == 1 { return command }
        return find(arguments[1], in: command.takeUnretainedValue()).map { .passUnretained($0) }
    }

    /// `replyError` for a command in a log entry. A stored reply must be that of a replica that runs 0.5.0, which knows no command of
    /// JSON's version or later.
    @discardableResult @inline(never)
    func replyLoggedError(_ resolution: CommandResolution, _ arguments: Arguments, _ reply: ReplyWriter, isStored: Bool) -> Bool {
        guard isStored, case .unknownCommand = resolution, let later = whole?.find(arguments[0]),
            later.definition.version >= .json
        else {
            return replyError(resolution, arguments, reply)
        }
        unknown(arguments, reply)
        return true
    }

    /// Replies with the error for a failed lookup. Returns false, without a reply, if the lookup succeeded.
    @discardableResult
    package func replyError(_ resolution: CommandResolution, _ arguments: Arguments, _ reply: ReplyWriter) -> Bool {
        switch resolution {
        case .command:
            return false
        case .unknownCommand where whole?.find(arguments[0]) != nil:
            reply.error(text: ErrorText.upgradeNeeded)
        case .unknownCommand:
            unknown(arguments, reply)
        case .unknownSubcommand(let container):
            let name = container.name.uppercased()
            if container.definition.hidesSubcommands {
                CommandTable.subcommandSyntaxError(container: name, arguments[1], reply)
            } else {
                CommandTable.subcommandError("ERR unknown subcommand '", arguments[1], container: name, reply)
            }
        case .wrongArgumentCount(let command):
            CommandTable.wrongArgumentCount(command, reply)
        }
        return true
    }

    /// Redis's error for a wrong number of arguments. For EXEC, the error also aborts the transaction.
    package static func wrongArgumentCount(_ command: Command, _ reply: ReplyWriter) {
        let prefix = command.kind == .exec ? "EXECABORT Transaction discarded because of:" : "ERR"
        reply.error(text: "\(prefix) wrong number of arguments for '\(command.fullName)' command")
    }

    /// Redis's error for a subcommand with invalid arguments.
    package static func subcommandSyntaxError(container: String, _ subcommand: ByteView, _ reply: ReplyWriter) {
        subcommandError(
            "ERR unknown subcommand or wrong number of arguments for '", subcommand, container: container, reply)
    }

    private static func subcommandError(
        _ start: StaticString, _ subcommand: ByteView, container: String, _ reply: ReplyWriter
    ) {
        let text = ByteBuffer()
        text.append(start)
        append(subcommand, max: 128, to: text)
        text.append("'. Try ")
        text.append(text: container)
        text.append(" HELP.")
        reply.error(text.view)
    }

    private func unknown(_ arguments: Arguments, _ reply: ReplyWriter) {
        let shown = ByteBuffer()
        for index in 1..<max(1, arguments.count) {
            if shown.count >= 128 { break }
            let space = 128 - shown.count
            shown.append("'")
            CommandTable.append(arguments[index], max: space, to: shown)
            shown.append("' ")
        }
        let text = ByteBuffer()
        text.append("ERR unknown command '")
        CommandTable.append(arguments[0], max: 128, to: text)
        text.append("', with args beginning with: ")
        text.append(shown.view)
        reply.error(text.view)
    }

    /// Appends bytes as C's `%.*s` prints them: up to a zero byte.
    package static func append(_ bytes: ByteView, max: Int, to text: ByteBuffer) {
        let shown = bytes.slice(0, min(max, bytes.count))
        text.append(shown.slice(0, shown.firstIndex(of: 0) ?? shown.count))
    }
}

/// An open-addressed table from packed names to indexes.
struct NameMap: Sendable {
    /// The lower-cased bytes of a name of up to 24 bytes, zero-padded.
    struct Packed: Equatable, Sendable {
        var a: UInt64 = 0
        var b: UInt64 = 0
        var c: UInt64 = 0

        @inline(__always)
        init?(_ view: ByteView) {
            let count = view.count
            if count == 0 || count > 24 { return nil }
            a = Packed.word(view, 0)
            if count > 8 { b = Packed.word(view, 8) }
            if count > 16 { c = Packed.word(view, 16) }
        }

        /// Up to eight bytes at `offset`, lower-cased.
        @inline(__always)
        private static func word(_ view: ByteView, _ offset: Int) -> UInt64 {
            let rest: ByteView = view.dropFirst(offset)
            if rest.count >= 8 { return lower(rest.integer(at: 0, as: UInt64.self)) }
            // A shorter name is read as its beginning and its end, which may overlap.
            if rest.count >= 4 {
                let end: UInt64 = UInt64(rest.integer(at: rest.count &- 4, as: UInt32.self))
                return lower(UInt64(rest.integer(at: 0, as: UInt32.self)) | end &<< ((rest.count &- 4) &* 8))
            }
            if rest.count < 2 { return lower(UInt64(rest[0])) }
            let end: UInt64 = UInt64(rest.integer(at: rest.count &- 2, as: UInt16.self))
            return lower(UInt64(rest[0]) | end &<< ((rest.count &- 2) &* 8))
        }

        /// Sets bit 5 of every byte that is 'A' to 'Z'.
        @inline(__always)
        private static func lower(_ word: UInt64) -> UInt64 {
            let low = word & 0x7F7F_7F7F_7F7F_7F7F
            let fromA = low &+ 0x3F3F_3F3F_3F3F_3F3F
            let pastZ = low &+ 0x2525_2525_2525_2525
            let upper = fromA & ~pastZ & ~word & 0x8080_8080_8080_8080
            return word | upper >> 2
        }

        @inline(__always)
        var hash: UInt64 { fold(a ^ 0x9E37_79B9_7F4A_7C15, (b ^ 0xD6E8_FEB8_6659_FD93) &+ c) }
    }

    private struct Slot: Sendable {
        var key: Packed
        var value: Int
    }

    private let slots: [Slot?]
    private let mask: Int
    /// The few names that don't fit into `Packed`.
    private let longNames: [(name: [UInt8], value: Int)]

    init(_ commands: [Command], at version: ClusterVersion = ClusterVersion(rawValue: .max)) {
        var size = 16
        while size < commands.count * 4 { size *= 2 }
        mask = size - 1
        var slots = [Slot?](repeating: nil, count: size)
        var longNames: [(name: [UInt8], value: Int)] = []
        for (value, command) in commands.enumerated() where command.definition.version <= version {
            guard let key = Array(command.name.utf8).withView({ Packed($0) }) else {
                longNames.append((Array(command.name.utf8), value))
                continue
            }
            var index = Int(truncatingIfNeeded: key.hash) & mask
            while let taken = slots[index] {
                check(taken.key != key, "every command has one definition")
                index = (index + 1) & mask
            }
            slots[index] = Slot(key: key, value: value)
        }
        self.slots = slots
        self.longNames = longNames
    }

    @inline(never)
    private func findLong(_ name: ByteView) -> Int? {
        longNames.first { $0.name.count == name.count && $0.name == name.array.map(lowercased) }?.value
    }

    @inline(__always)
    func find(_ name: ByteView) -> Int? {
        guard let key = Packed(name) else { return findLong(name) }
        var index = Int(truncatingIfNeeded: key.hash) & mask
        while let slot = slots[index] {
            if slot.key == key { return slot.value }
            index = (index + 1) & mask
        }
        return nil
    }
}
