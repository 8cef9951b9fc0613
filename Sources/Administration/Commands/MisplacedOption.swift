import ArgumentParsing
import Base
import Client
import Commands
import Database

/// A global option of kvctl among the arguments of a Redis command. Sending it would run the command with other arguments than
/// intended, and perhaps on another cluster.
package struct MisplacedOption {
    /// The option as it was typed, without its value, which may be a password.
    package let spelling: String
    private let name: String
    private let value: String?
    /// The number of arguments that it occupies.
    private let wordCount: Int

    /// The first one in a Redis command.
    ///
    /// A word is data if the command can't do without it, as in `set k --json`, or if the command came after `--`. An option that
    /// names a cluster is never data.
    package static func first(in arguments: [String], isQuoted: Bool) -> MisplacedOption? {
        for index in arguments.indices.dropFirst() {
            guard let option = MisplacedOption(arguments[index], next: arguments.dropFirst(index + 1).first) else { continue }
            if option.namesCluster || !isQuoted && arguments.count - option.wordCount >= wordsNeeded(by: arguments) {
                return option
            }
        }
        return nil
    }

    private init?(_ word: String, next: String?) {
        // The flag -3 is also a number.
        guard word.hasPrefix("-"), Int(word) == nil else { return nil }
        let head: String = String(word.prefix { $0 != "=" })
        if let (name, takesValue) = Tool.command.option(called: head) {
            let isJoined: Bool = head != word
            spelling = head
            self.name = name
            value = isJoined ? String(word.dropFirst(head.count + 1)) : takesValue ? next : nil
            wordCount = isJoined || value == nil ? 1 : 2
        } else if word.hasPrefix("-s"), word.contains(":"), ServerList(argument: String(word.dropFirst(2))) != nil {
            // Other tools accept a short option and its value as one word.
            spelling = "-s"
            name = "server"
            value = String(word.dropFirst(2))
            wordCount = 1
        } else {
            return nil
        }
    }

    private var namesCluster: Bool {
        guard let value else { return false }
        if name == "data" { return fileExists("\(value)/cluster.json") }
        // After -s, a plain number is too common in other programs' arguments to count as a port.
        return name == "server" && ServerList(argument: value) != nil && (spelling != "-s" || value.contains(":"))
    }

    /// The least number of words of the command, including its name; 1 if it is unknown.
    private static func wordsNeeded(by arguments: [String]) -> Int {
        let table: CommandTable = CommandTable.standard
        guard let command = Array(arguments[0].utf8).withView({ table.find($0) }) else { return 1 }
        let subcommand: Command? = Array(arguments[1].utf8).withView { table.find($0, in: command) }
        return abs((subcommand ?? command).arity)
    }

    package func message(command: String) -> String {
        "'\(spelling)' comes after the command and would be sent to the server; put options first, as in "
            + "'kvctl \(spelling)\(value == nil ? "" : " …") \(command) …'"
            + (namesCluster ? "" : ". If it is an argument, use 'kvctl -- \(command) …'")
    }
}
