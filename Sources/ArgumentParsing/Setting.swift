/// An option's value from the environment or the configuration file.
struct Setting {
    /// Why a text is not a valid setting. It never quotes the value, which may be a password.
    struct Problem: Error {
        let reason: String
        init(_ reason: String) { self.reason = reason }
    }

    let declared: DeclarationDescription
    /// The value as `Values` stores it; nil for a flag that is off.
    var words: [String]?

    private static let on: [String] = ["on", "yes", "true"]
    private static let off: [String] = ["off", "no", "false"]

    /// Validates `text`. If it is invalid as it stands, its lower case and the synonyms of 'on' and 'off' are tried.
    ///
    /// - Parameter name: what errors call the option.
    init(_ declared: DeclarationDescription, named name: String, text: String) throws(Problem) {
        self.declared = declared
        let lower: String = text.lowercased()
        let synonyms: [String] = [Self.on, Self.off].first { $0.contains(lower) } ?? []
        if declared.kind == .flag {
            if synonyms.isEmpty { throw Problem("'\(name)' expects 'on' or 'off'") }
            words = synonyms == Self.on ? [] : nil
        } else if let expected = declared.validate(text) {
            guard let word = ([lower] + synonyms).first(where: { declared.validate($0) == nil }) else {
                throw Problem("'\(name)' expects \(expected)")
            }
            words = [word]
        } else {
            words = [text]
        }
    }

    /// The text between the quotes that enclose `value`; nil if it doesn't start with a quote. There are no escape sequences.
    static func unquoted(_ value: ArraySlice<UInt8>, of name: String) throws(Problem) -> ArraySlice<UInt8>? {
        // Word processors insert these. They would become part of a path, unnoticed.
        let scalars: String.UnicodeScalarView = String(decoding: value, as: UTF8.self).unicodeScalars
        if let first = scalars.first, (0x2018...0x201F).contains(first.value) {
            throw Problem("the value of '\(name)' starts with a typographic quote; use \" or '")
        }
        for end in [scalars.first, scalars.last] {
            guard let end, !end.isASCII, end.properties.isWhitespace || [0x200B, 0xFEFF].contains(end.value) else { continue }
            throw Problem("the value of '\(name)' starts or ends with an invisible character, such as a no-break space")
        }
        guard let quote = value.first, quote == UInt8(ascii: "\"") || quote == UInt8(ascii: "'") else { return nil }
        guard value.count > 1, value.last == quote else {
            throw Problem("expected a closing quote at the end of the value of '\(name)'")
        }
        return value.dropFirst().dropLast()
    }

    static func isBlank(_ byte: UInt8) -> Bool { byte == 0x20 || byte == 0x09 || byte == 0x0D || byte == 0x0A }

    static func trimmed(_ bytes: ArraySlice<UInt8>) -> ArraySlice<UInt8> {
        var bytes: ArraySlice<UInt8> = bytes.drop(while: isBlank)
        while let last = bytes.last, isBlank(last) { bytes.removeLast() }
        return bytes
    }
}

extension Values {
    /// Adds the settings of a source with lower precedence than all earlier ones.
    mutating func addFallbacks(_ settings: [Setting], among declarations: [DeclarationDescription]) {
        let earlier: Values = self
        for setting in settings {
            let name: String = setting.declared.name
            let rival: String? = setting.declared.alternative ?? declarations.first { $0.alternative == name }?.name
            if earlier.has(name) || earlier.flagsTurnedOff.contains(name) || rival.map(earlier.has) == true { continue }
            if let given = setting.words { words["--" + name, default: []] += given } else { flagsTurnedOff.append(name) }
        }
    }

    /// Whether the option or flag of this name was given.
    func has(_ name: String) -> Bool { words["--" + name] != nil }

    /// Whether the option, or the flag that can replace it, was given.
    func satisfies(_ declared: DeclarationDescription) -> Bool { has(declared.name) || declared.alternative.map(has) == true }
}
