/// Options from the environment: with the prefix `TOOL_`, the variable `TOOL_FOO_BAR` sets `--foo-bar`. They override the
/// configuration file, and the command line overrides them.
package struct EnvironmentVariables: Sendable {
    private let prefix: String
    private let entries: [String]

    /// - Parameter entries: the environment, as `NAME=value`.
    package init(prefix: String, entries: [String]) {
        self.prefix = prefix
        self.entries = entries.filter { $0.hasPrefix(prefix) }
    }

    var syntax: String {
        "Every option can also be set in the environment: \(prefix)FOO_BAR sets --foo-bar, to 'on' or 'off' for a flag. Separate "
            + "the values of a repeatable option with commas. Empty variables are ignored. The command line overrides the "
            + "environment, and the environment overrides the configuration file."
    }

    private func variable(_ option: String) -> String { prefix + option.uppercased().map { $0 == "-" ? "_" : $0 } }

    /// Adds the variables for options not given on the command line, and returns the errors.
    func complete(_ values: inout Values, of declarations: [DeclarationDescription]) -> [String] {
        let options: [DeclarationDescription] = declarations.filter(\.isNamed)
        var settings: [Setting] = []
        var errors: [String] = []
        var setBy: [String: String] = [:]
        for entry in entries {
            let head: [UInt8] = Array(entry.utf8.prefix { $0 != UInt8(ascii: "=") })
            let name: String = String(decoding: head, as: UTF8.self)
            // A value that was read from a file often ends with a line break.
            let value: ArraySlice<UInt8> = Setting.trimmed(Array(entry.utf8).dropFirst(head.count + 1))
            if value.isEmpty || Self.describesService(name, value) { continue }
            guard let declared = options.first(where: { $0.names.map(variable).contains(name) }) else {
                // Not an error: the variable may be meant for a script that starts the tool.
                let similar: String = suggestion(for: name, among: options.flatMap(\.names).map(variable))
                values.warnings.append("the environment variable \(name) is not an option and is ignored" + similar)
                continue
            }
            do throws(Setting.Problem) {
                if let other = setBy.updateValue(name, forKey: declared.name) {
                    throw Setting.Problem("'\(name)' and '\(other)' set the same option")
                }
                // `docker run --env-file` keeps the quotes around a value.
                let text: ArraySlice<UInt8> = try Setting.unquoted(value, of: name) ?? value
                for part in declared.isRepeatable ? text.split(separator: UInt8(ascii: ",")).map(Setting.trimmed) : [text]
                where !part.isEmpty {
                    settings.append(try Setting(declared, named: name, text: String(decoding: part, as: UTF8.self)))
                }
            } catch { errors.append("environment: \(error.reason)") }
        }
        values.addFallbacks(settings, among: options)
        return errors
    }

    /// Whether Kubernetes has set the variable for a service whose name starts like the tool's: `TOOL_PORT=tcp://10.0.0.1:80`,
    /// `TOOL_PORT_80_TCP_ADDR`, `TOOL_WEB_SERVICE_HOST` and the like.
    private static func describesService(_ name: String, _ value: ArraySlice<UInt8>) -> Bool {
        let parts: [Substring] = name.split(separator: "_")
        if parts.last == "PORT" && (value.starts(with: "tcp://".utf8) || value.starts(with: "udp://".utf8)) { return true }
        return zip(parts, parts.dropFirst()).contains { first, second in
            first == "SERVICE" && (second == "HOST" || second == "PORT") || first == "PORT" && UInt16(second) != nil
        }
    }
}
