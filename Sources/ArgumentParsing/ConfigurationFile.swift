/// A configuration file with one `name value` pair per line. It accepts the tool's declared options; the command line overrides
/// it.
package struct ConfigurationFile: Sendable {
    /// Why a file can't be read.
    package struct Unreadable: Error {
        let reason: String
        package init(_ reason: String) { self.reason = reason }
    }

    /// The maximum file size. A reader may stop one byte past it.
    package static let bytesMax = 1 << 20

    let option: Option<String>
    /// Options that control how the file is used, and so can't appear in it.
    let commandLineOnly: [DeclarationDescription]
    private let unknownOptionHint: String
    private let read: @Sendable (String) -> Result<[UInt8], Unreadable>

    /// - Parameters:
    ///   - option: names the file.
    ///   - beside: other options that are allowed only on the command line.
    ///   - unknownOptionHint: appended to the error for an unknown option that resembles no known one.
    ///   - read: returns the content of the file at a path.
    package init(
        namedBy option: Option<String>, beside: [any Declaration] = [], unknownOptionHint: String = "",
        read: @escaping @Sendable (String) -> Result<[UInt8], Unreadable>
    ) {
        self.option = option
        commandLineOnly = [option.description] + beside.map { $0.description }
        self.unknownOptionHint = unknownOptionHint
        self.read = read
    }

    private func settings(among declarations: [DeclarationDescription]) -> [DeclarationDescription] {
        declarations.filter { declared in declared.isNamed && !commandLineOnly.contains { $0.name == declared.name } }
    }

    /// Adds the file's settings for options not given on the command line. Errors never quote the file, which may hold passwords.
    func complete(_ values: inout Values, of declarations: [DeclarationDescription]) throws(Interruption) {
        guard let path = values[ifGiven: option] else { return }
        let bytes: [UInt8]
        do { bytes = try read(path).get() } catch { throw .file("can't read \(path): \(error.reason)") }
        if bytes.count > Self.bytesMax {
            throw .file("\(path): the configuration file exceeds the limit of \(Self.bytesMax) bytes")
        }
        let settings = settings(among: declarations)
        var lineOf: [String: Int] = [:]
        let byteOrderMark: [UInt8] = [0xEF, 0xBB, 0xBF]
        let lines = bytes.dropFirst(bytes.starts(with: byteOrderMark) ? 3 : 0).split(
            separator: 0x0A, omittingEmptySubsequences: false)
        for (number, line) in zip(1..., lines) {
            do throws(Unreadable) {
                guard let (declared, words) = try setting(in: line, among: settings) else { continue }
                if let first = lineOf.updateValue(number, forKey: declared.name) {
                    throw Unreadable("'\(declared.name)' is already set on line \(first)")
                }
                if values.words["--" + declared.name] == nil { values.words["--" + declared.name] = words }
            } catch { throw .file("\(path):\(number): \(error.reason)") }
        }
        if let missing = settings.first(where: { $0.isRequired && values.words["--" + $0.name] == nil }) {
            throw .file("\(path): '\(missing.name)' is not set")
        }
    }

    /// Parses a line into an option and its value as `Values` stores it (nil for a flag that is off). Nil for comments and blank
    /// lines.
    private func setting(
        in bytes: ArraySlice<UInt8>, among settings: [DeclarationDescription]
    ) throws(Unreadable) -> (DeclarationDescription, [String]?)? {
        let line = Self.trimmed(bytes)
        if line.isEmpty || line.first == UInt8(ascii: "#") { return nil }
        guard String(validating: line, as: UTF8.self) != nil, !line.contains(where: { $0 < 0x20 && $0 != 0x09 }) else {
            throw Unreadable("the line has control characters, or is not UTF-8")
        }
        let head = line.prefix { !Self.isBlank($0) && $0 != UInt8(ascii: "=") }
        var rest = Self.trimmed(line.dropFirst(head.count))
        if rest.first == UInt8(ascii: "=") { throw Unreadable("expected 'name value', without '='") }
        let name = String(decoding: head.prefix(100), as: UTF8.self)
        guard let declared = settings.first(where: { $0.name == name }) else {
            let similar: String = suggestion(for: String(name.drop { $0 == "-" }), among: settings.map(\.name))
            throw Unreadable("unknown option" + (similar.isEmpty ? unknownOptionHint : similar))
        }
        if rest.isEmpty { throw Unreadable("'\(name)' needs a value") }
        if rest.first == UInt8(ascii: "\"") {
            guard rest.count > 1, rest.last == rest.first else {
                throw Unreadable("expected a closing quote at the end of the line")
            }
            rest = rest.dropFirst().dropLast()
        } else if rest.contains(where: Self.isBlank) || rest.first == UInt8(ascii: "#") {
            // A trailing comment would otherwise become part of a path or password.
            throw Unreadable("put a value with spaces in double quotes, and put comments on their own line")
        }
        let value = String(decoding: rest, as: UTF8.self)
        if declared.kind == .flag {
            guard ["on", "yes", "off", "no"].contains(value) else { throw Unreadable("'\(name)' expects 'on' or 'off'") }
            return (declared, value == "on" || value == "yes" ? [] : nil)
        }
        if let expected = declared.validate(value) { throw Unreadable("'\(name)' expects \(expected)") }
        return (declared, [value])
    }

    private static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0D }

    private static func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var bytes = bytes.drop(while: isBlank)
        while let last = bytes.last, isBlank(last) { bytes.removeLast() }
        return bytes
    }

    static let syntax =
        "Each line has an option name without its dashes, a space, and a value ('on' or 'off' for a flag). Put a value with spaces "
        + "in double quotes. Lines that start with # are comments. The command line overrides the file."

    /// A file with every option and its default, all commented out.
    func template(tool: String, _ declarations: [DeclarationDescription]) -> String {
        func comment(_ text: String) -> String { Help.wrap(text, indent: 0).split(separator: "\n").map { "# \($0)\n" }.joined() }
        var text = comment("Configuration file for \(tool). " + Self.syntax)
        for declared in settings(among: declarations) {
            var value = declared.kind == .flag ? "off" : declared.defaultText ?? "<\(declared.placeholder)>"
            if value.isEmpty || value.contains(" ") { value = "\"\(value)\"" }
            text += "\n" + comment((declared.isRequired ? "Required. " : "") + declared.help) + "#\(declared.name) \(value)\n"
        }
        return text
    }
}
