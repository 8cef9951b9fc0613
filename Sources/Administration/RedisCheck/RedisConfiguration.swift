import Base
import Client
import Commands
import Database
import Node
import RESP

/// A redis.conf, converted into lines for kvd.conf and commands for the cluster. Every directive is either converted or listed in
/// `omitted`. Passwords appear only as hashes.
package struct RedisConfiguration {
    package struct Omission: Equatable {
        package let line: Int
        package let name: String
        package let reason: String
    }

    private struct Directive {
        let line: Int
        let name: String
        let words: [[UInt8]]

        var values: [String] { words.map { String(decoding: $0, as: UTF8.self) } }
        var value: String { values.joined(separator: " ") }
    }

    package static let bytesMax: Int = 4 << 20

    package private(set) var options: [String] = []
    /// In the syntax of redis-cli's input.
    package private(set) var commands: [String] = []
    package private(set) var omitted: [Omission] = []
    /// The directives that have not been handled yet.
    private var directives: [Directive] = []

    package init(_ text: [UInt8]) {
        parse(text)
        convertListeners()
        let (password, users): (Directive?, [Directive]) = (take("requirepass"), directives.filter { $0.name == "user" })
        for directive in directives where directive.name != "user" { convert(directive) }
        // Last, because they may end the permissions of the connection that runs the commands.
        convertUsers(users, password: password)
        omitted = omitted.enumerated().sorted { ($0.element.line, $0.offset) < ($1.element.line, $1.offset) }.map(\.element)
    }

    private mutating func parse(_ text: [UInt8]) {
        let arguments = Arguments()
        var positions: [String: Int] = [:]
        var parsed: [Directive?] = []
        // Redis ends a line only at LF, so it can't read a file that has CR instead. Its meaning is clear, though.
        let separator: UInt8 = text.dropLast().contains(0x0A) ? 0x0A : 0x0D
        let lines: [ArraySlice<UInt8>] = text.dropFirst(text.starts(with: [0xEF, 0xBB, 0xBF]) ? 3 : 0).split(
            omittingEmptySubsequences: false
        ) { $0 == 0x0A || $0 == separator }
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0D }
        for (number, whole) in zip(1..., lines) {
            let line: ArraySlice<UInt8> = whole.drop(while: isSpace)
            if !line.drop(while: { $0 != 0x0D }).allSatisfy(isSpace) {
                omitted.append(Omission(line: number, name: "?", reason: "it has a CR in the middle; use one kind of line end"))
                continue
            }
            if line.isEmpty || line.first == UInt8(ascii: "#") { continue }
            // redis.conf has the quoting rules of inline commands. The space keeps a line from looking like RESP.
            let words: [[UInt8]] = ([0x20] + line + [0x0A]).withView { line in
                var parser = RequestParser()
                guard case .command = parser.next(in: line, arguments: arguments) else { return [] }
                return (0..<arguments.count).map { arguments[$0].array }
            }
            // A single word may be a password, so it is not quoted.
            guard words.count > 1 else {
                omitted.append(Omission(line: number, name: "?", reason: "the line has no value, or unbalanced quotes"))
                continue
            }
            let name: String = printable(String(decoding: words[0].prefix(60), as: UTF8.self).lowercased())
            let directive = Directive(line: number, name: name, words: Array(words.dropFirst()))
            if let identity = RedisConfiguration.identity(of: directive),
                let earlier = positions.updateValue(parsed.count, forKey: identity), let overridden = parsed[earlier].take()
            {
                omit(overridden, "line \(number) overrides it")
            }
            parsed.append(directive)
        }
        directives = parsed.compactMap { $0 }
    }

    /// Of the directives with the same identity, the last one counts. Nil if all count.
    private static func identity(of directive: Directive) -> String? {
        switch directive.name {
        case "user", "save", "include", "loadmodule", "rename-command": nil
        case "client-output-buffer-limit": directive.name + " " + directive.values[0].lowercased()
        default: ParameterCheck(name: directive.name, value: "")?.name ?? directive.name
        }
    }

    private mutating func take(_ name: String) -> Directive? {
        directives.firstIndex { $0.name == name }.map { directives.remove(at: $0) }
    }

    private mutating func omit(_ directive: Directive, _ reason: String) {
        omitted.append(Omission(line: directive.line, name: directive.name, reason: reason))
    }

    // MARK: kvd.conf

    private mutating func set(_ option: String, _ value: String, from directive: Directive) {
        if value.isEmpty { return omit(directive, "its value is empty") }
        if value != printable(value) || value.contains(where: { "\"\\\u{FFFD}".contains($0) }) {
            return omit(directive, "its value has special characters; set '\(option)' by hand")
        }
        let needsQuotes: Bool = value.contains(" ") || value.hasPrefix("#") || value.hasPrefix("'") || value.hasPrefix("=")
        options.append(needsQuotes ? "\(option) \"\(value)\"" : "\(option) \(value)")
    }

    private mutating func port(_ name: String) -> UInt16? {
        guard let directive = take(name) else { return nil }
        let port: UInt16? = UInt16(directive.value)
        if port == nil { omit(directive, "its value is not a port") }
        if port == 0 { omit(directive, "it turns a listener off") }
        return port
    }

    private mutating func convertListeners() {
        let bind: Directive? = take("bind")
        let hosts: [String] = bind?.values.map { String($0.drop { $0 == "-" }) } ?? ["*"]
        let host: String = hosts[0] == "*" ? "0.0.0.0" : hosts[0] == "::*" ? "::" : hosts[0]
        let origin: Directive = bind ?? Directive(line: 0, name: "bind", words: [])
        if hosts.count > 1 { omit(origin, "'listen' takes one address, so only the first one is converted") }
        let (plain, secure): (UInt16, UInt16) = (port("port") ?? 6379, port("tls-port") ?? 0)
        if secure == 0 {
            if plain != 0 { set("listen", "\(Address(host: host, port: plain))", from: origin) }
            if plain == 0, let bind { omit(bind, "no TCP port is on") }
            return
        }
        set("listen", "\(Address(host: host, port: secure))", from: origin)
        if plain != 0 { set("plain-listen", "\(Address(host: host, port: plain))", from: origin) }
        for name in ["tls-cert-file", "tls-key-file", "tls-ca-cert-file"] {
            if let file = take(name) { set(name == "tls-ca-cert-file" ? "tls-ca-file" : name, file.value, from: file) }
        }
        let needsCertificates: Bool = take("tls-auth-clients").map { $0.value.lowercased() == "yes" } ?? true
        options.append("client-tls \(needsCertificates ? "mutual" : "required")")
    }

    private static let optionNames: [String: String] = [
        "maxclients": "max-clients", "unixsocket": "unix-socket", "unixsocketperm": "unix-socket-permissions",
        "aclfile": "aclfile",
    ]
    private static let logLevels: [String: String] = [
        "debug": "debug", "verbose": "info", "notice": "notice", "warning": "warning", "nothing": "error",
    ]

    private mutating func convert(_ directive: Directive) {
        let value: String = directive.value
        if let option = RedisConfiguration.optionNames[directive.name] { return set(option, value, from: directive) }
        if directive.name == "io-threads" {
            guard let count = Int(value), count >= 1 else { return omit(directive, "its value is not a number of threads") }
            return set("io-threads", String(min(count, DriverStatistics.threadsMax)), from: directive)
        }
        if directive.name == "loglevel" {
            guard let level = RedisConfiguration.logLevels[value.lowercased()] else { return omit(directive, "unknown level") }
            return set("log-level", level, from: directive)
        }
        if directive.name == "client-output-buffer-limit" && !value.lowercased().hasPrefix("pubsub ") {
            return omit(directive, "only the class 'pubsub' has this limit; other slow clients are paused")
        }
        guard let parameter = ParameterCheck(name: directive.name, value: value),
            parameter.isReplicated || RedisDirectives.nodeParameters.contains(parameter.name)
        else { return omit(directive, RedisDirectives.reasonToOmit(directive.name)) }
        if let problem = parameter.problem { return omit(directive, "Coracle refuses the value: \(problem)") }
        if parameter.isReplicated { return append(["CONFIG", "SET", parameter.name, value].map { Array($0.utf8) }) }
        set(parameter.name, value, from: directive)
    }

    // MARK: commands

    private mutating func append(_ command: [[UInt8]]) { commands.append(RedisConfiguration.line(command)) }

    /// A command in the syntax of redis-cli's input.
    static func line(_ command: [[UInt8]]) -> String {
        command.map { word in
            let isPlain: Bool = !word.isEmpty && word.allSatisfy { (0x21...0x7E).contains($0) && !"\"'\\".utf8.contains($0) }
            return isPlain ? String(decoding: word, as: UTF8.self) : ReplyText.quoted(word)
        }.joined(separator: " ")
    }

    /// Valkey 9.1 lists `alldbs` for every user. Coracle doesn't know the rule, and always allows all databases.
    static func isNeeded(_ rule: some Collection<UInt8>) -> Bool { !rule.elementsEqual("alldbs".utf8) }

    /// Why Coracle refuses a user's line of an ACL file; nil if it accepts it.
    static func problem(withUser line: [UInt8]) -> String? {
        Array(line.split(separator: 0x20).filter(isNeeded).joined(separator: [0x20])).withView { text in
            do throws(AccessError) {
                _ = try Users(text: text, path: "", table: CommandTable.standard)
                return nil
            } catch { return String(error.description.dropFirst(":1: ".count)) }
        }
    }

    private mutating func convertUsers(_ users: [Directive], password: Directive?) {
        let start: [[UInt8]] = [Array("ACL".utf8), Array("SETUSER".utf8)]
        let standard: [Directive] = users.filter { $0.words[0] == User.defaultName }
        for user in users.filter({ $0.words[0] != User.defaultName }) + standard {
            let rules: [[UInt8]] = user.words.dropFirst().filter(RedisConfiguration.isNeeded).map { rule in
                guard rule.first == UInt8(ascii: ">") || rule.first == UInt8(ascii: "<") else { return rule }
                return [UInt8(ascii: rule.first == UInt8(ascii: ">") ? "#" : "!")] + rule.withView { Rules.hash($0.dropFirst(1)) }
            }
            let line: [UInt8] = Array(([Array("user".utf8), user.words[0]] + rules).joined(separator: [0x20]))
            if let problem = RedisConfiguration.problem(withUser: line) {
                omit(user, "Coracle refuses it: \(problem)")
            } else {
                append(start + [user.words[0], Array("reset".utf8)] + rules)
            }
        }
        guard let password else { return }
        if password.words.count != 1 || password.words[0].isEmpty { return omit(password, "it needs one non-empty value") }
        if let user = standard.last { return omit(password, "the user 'default' on line \(user.line) overrides it") }
        let hash: [UInt8] = password.words[0].withView { Rules.hash($0) }
        append(start + [User.defaultName, Array("resetpass".utf8), [UInt8(ascii: "#")] + hash])
    }
}
