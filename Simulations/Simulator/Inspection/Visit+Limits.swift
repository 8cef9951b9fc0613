import Base
import Commands
import Database
import Node

// Malformed commands that the node answers itself, and the limits of connections.
extension Visit {
    /// The local commands whose syntax has a keyword or a number. A new one in the table is drawn automatically. The
    /// DEBUG subcommands with a number are accepted for Redis's test suites and ignore it.
    private static let checkedCommands: [(name: String, syntax: [ArgumentSyntax])] = CommandTable.standard.commands
        .flatMap { (command: Command) -> [Command] in command.isContainer ? command.subcommands : [command] }
        .compactMap { (command: Command) -> (name: String, syntax: [ArgumentSyntax])? in
            guard command.scope == .local, !command.fullName.hasPrefix("debug|"), hasStrictArgument(command.syntax) else {
                return nil
            }
            return (command.fullName.split(separator: "|").joined(separator: " "), command.syntax)
        }

    private static let boundaries: [String] = [
        "0", "1", "1", "2", "3", "-1", "4096", "4294967296", "\(Int64.max)", "\(Int64.min)",
    ]
    private static let nonIntegers: [String] = ["x", "1.5", "1x", "+1", "9223372036854775808"]

    private static func hasStrictArgument(_ syntax: [ArgumentSyntax]) -> Bool {
        syntax.contains { $0.token != nil || $0.kind == .integer || hasStrictArgument($0.arguments) }
    }

    /// Arguments that follow the syntax, each with the replacements that would violate it.
    private func drawArguments(_ syntax: [ArgumentSyntax]) -> [(word: String, violations: [String])] {
        var words: [(word: String, violations: [String])] = []
        for argument in syntax where !argument.isOptional || random.chance(1, in: 2) {
            if let token = argument.token { words.append((token, [token + "X", String(token.dropLast()) + "?"])) }
            switch argument.kind {
            case .pureToken: break
            case .block: words += drawArguments(argument.arguments)
            case .oneof: words += drawArguments([random.choice(of: argument.arguments)])
            case .integer: words.append((random.choice(of: Visit.boundaries), Visit.nonIntegers))
            default: words.append((random.choice(of: ["a", "1", "normal"]), []))
            }
        }
        return words
    }

    /// A command with a wrong keyword or a malformed number gets one error, and has no effect on its connection.
    func checkMalformedCommands() {
        let wire: Wire = open()
        let before: String = ask(wire, "CLIENT INFO").plain
        for _ in 0..<6 {
            let command: (name: String, syntax: [ArgumentSyntax]) = random.choice(of: Visit.checkedCommands)
            var words: [(word: String, violations: [String])] = drawArguments(command.syntax)
            let places: [Int] = words.indices.filter { !words[$0].violations.isEmpty }
            if places.isEmpty { continue }
            let place: Int = random.choice(of: places)
            words[place].word = random.choice(of: words[place].violations)
            let reply: Reply = ask(wire, ([command.name] + words.map(\.word)).joined(separator: " "))
            require(reply.isError, "the reply is \(reply)")
        }
        let after: String = ask(wire, "CLIENT INFO").plain
        func settings(_ text: String) -> [Substring] { text.split(separator: " ").filter { !$0.hasPrefix("tot-mem") } }
        require(
            settings(after) == settings(before) && !isClosedByNode(wire), "refused commands have changed \(before) to \(after)")
    }

    /// `maxclients` admits exactly that many connections.
    func checkClientLimit() {
        // A series of these refusals would keep the healed cluster from being healthy.
        if world.phases.current == .settling { return }
        let wire: Wire = open()
        let rejected: Int = askInfo(wire, "stats").number("rejected_connections")
        converse(wire, ["CONFIG SET maxclients \(listedWires.count + 1)": "OK"])
        if isVoid { return }
        let (last, extra): (Wire, Wire) = (connect(), connect())
        require(!isClosedByNode(last) && isClosedByNode(extra), "the wrong connections are closed")
        expect("the reply", read(extra).map(\.plain).joined(), "-ERR max number of clients reached")
        converse(wire, ["CONFIG SET maxclients \(node.options.limits.clientsMax)": "OK"])
        expect(askInfo(wire, "stats"), ["rejected_connections": rejected + 1])
    }

    /// An idle connection does not keep the memory that a large command needed.
    func checkBufferRelease() {
        let (wire, bytes): (Wire, Int) = (open(), 16_000)
        func memory() -> Int { Fields(ask(wire, "CLIENT INFO").plain, items: " ", sides: "=").number("tot-mem") }
        let before: Int = max(memory(), memory())
        if isVoid { return }
        // An incomplete command must be buffered.
        let start: String = "*3\r\n$6\r\nCLIENT\r\n$4\r\nCAPA\r\n$\(bytes)\r\n" + filler("x", count: bytes)
        for chunk in [start, "\r\n"] { Array(chunk.utf8).withView { handle(.clientBytes(wire.id, $0)) } }
        require(read(wire).count == 1, "a command in two chunks is not answered")
        expect("tot-mem", "\(memory())", Between(0, before + bytes / 2))
    }
}
