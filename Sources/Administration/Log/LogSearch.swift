import ArgumentParsing
import Base
import Client
import Commands
import Database

/// The search options of `kvctl log inspect`.
enum LogSearch {
    static let command: Option<String> = Option(
        "find-command", placeholder: "name", help: "Print only this command, such as flushall, acl or 'acl setuser'.")
    static let key: Option<String> = Option(
        "find-key", placeholder: "key", help: "Print only the commands that name this key, in any database.")

    /// Nil if neither option is given.
    static func chosen(_ values: Values) throws(Failure) -> CommandSearch? {
        let (name, key): (String?, String?) = (values[ifGiven: command], values[ifGiven: Self.key])
        if name == nil && key == nil { return nil }
        return CommandSearch(command: try name.map(command(named:)), key: key.map { Array($0.utf8) }, table: .standard)
    }

    private static func command(named name: String) throws(Failure) -> Command {
        let fullName: String = name.lowercased().split { $0 == " " || $0 == "|" }.joined(separator: "|")
        let all: [Command] = CommandTable.standard.indexed
        if let command = all.first(where: { $0.fullName == fullName }) { return command }
        throw .usage("there is no command '\(name)'" + suggestion(for: fullName, among: all.map(\.fullName)))
    }
}
