import Base

extension StringLibrary {
    static func format(_ call: inout Call) throws(Failure) {
        let format = try call.string(0).view
        var text = try TextBuilder(call.heap)
        do {
            try appendAll(format, call, &text)
        } catch {
            text.free()
            throw error
        }
        call.push(Value(try text.finish()))
    }

    private static func appendAll(_ format: ByteView, _ call: Call, _ text: inout TextBuilder) throws(Failure) {
        var position = 0
        var argument = 0
        while let percent = format.firstIndex(of: UInt8(ascii: "%"), from: position) {
            try text.append(format.slice(position, percent - position))
            position = percent + 1
            if position < format.count, format[position] == UInt8(ascii: "%") {
                try text.append(UInt8(ascii: "%"))
                position += 1
                continue
            }
            argument += 1
            if argument >= call.count { throw .argument(argument, "no value") }
            let directive = try readDirective(format, &position)
            try append(directive, call, argument, &text)
        }
        try text.append(format.dropFirst(position))
    }

    /// Parses the directive after a "%".
    private static func readDirective(_ format: ByteView, _ position: inout Int) throws(Failure) -> FormatDirective {
        var directive = FormatDirective()
        let start = position
        flags: while position < min(format.count, start + 6) {
            switch format[position] {
            case UInt8(ascii: "-"): directive.isLeftAligned = true
            case UInt8(ascii: "+"): directive.hasPlus = true
            case UInt8(ascii: " "): directive.hasBlank = true
            case UInt8(ascii: "#"): directive.isAlternative = true
            case UInt8(ascii: "0"): directive.hasZeros = true
            default: break flags
            }
            position += 1
        }
        if position - start >= 6 { throw .message("invalid format (repeated flags)") }
        directive.width = readNumber(format, &position)
        if position < format.count, format[position] == UInt8(ascii: ".") {
            position += 1
            directive.precision = readNumber(format, &position)
        }
        if position < format.count, ASCIIClass.isDigit(format[position]) {
            throw .message("invalid format (width or precision too long)")
        }
        directive.conversion = position < format.count ? format[position] : 0
        position += 1
        return directive
    }

    /// Parses a width or precision of at most two digits.
    private static func readNumber(_ format: ByteView, _ position: inout Int) -> Int {
        var number = 0
        for _ in 0..<2 where position < format.count && ASCIIClass.isDigit(format[position]) {
            number = number * 10 + Int(format[position] & 15)
            position += 1
        }
        return number
    }

    private static func append(
        _ directive: FormatDirective, _ call: Call, _ argument: Int, _ text: inout TextBuilder
    ) throws(Failure) {
        switch directive.conversion {
        case UInt8(ascii: "d"), UInt8(ascii: "i"):
            let number = try call.integer(argument)
            var writer = RawWriter(try text.reserve(FormatDirective.bytesMax))
            directive.append(signed: Int64(number), to: &writer)
            text.commit(writer.count)
        case UInt8(ascii: "o"), UInt8(ascii: "u"), UInt8(ascii: "x"), UInt8(ascii: "X"):
            let number = try call.number(argument)
            // Numbers from 2^63 on need their own conversion to 64 bits. Negative numbers wrap around.
            let bits: UInt64
            if number < 0x1p63 {
                bits = UInt64(bitPattern: Int64(try call.integer(argument)))
            } else {
                bits = number < 0x1p64 ? UInt64(number) : 0
            }
            var writer = RawWriter(try text.reserve(FormatDirective.bytesMax))
            directive.append(unsigned: bits, to: &writer)
            text.commit(writer.count)
        case UInt8(ascii: "e"), UInt8(ascii: "E"), UInt8(ascii: "f"), UInt8(ascii: "g"), UInt8(ascii: "G"):
            let number = try call.number(argument)
            call.heap.charge(conversionOf: number, digits: directive.precision ?? 0)
            try call.heap.requireInstructions()
            var writer = RawWriter(try text.reserve(FormatDirective.bytesMax))
            directive.append(number, to: &writer)
            text.commit(writer.count)
        case UInt8(ascii: "c"):
            let byte = UInt8(truncatingIfNeeded: try call.integer(argument))
            try appendCharacter(byte, directive, &text)
        case UInt8(ascii: "q"): try appendQuoted(try call.string(argument).view, &text)
        case UInt8(ascii: "s"): try appendText(try call.string(argument).view, directive, &text)
        default:
            let letter = directive.conversion == 0 ? [] : [directive.conversion]
            let message = Array("invalid option '%".utf8) + letter + Array("' to 'format'".utf8)
            throw .text(Value(message.withView { call.heap.makeString($0) }))
        }
    }

    /// `%c`. In C a zero byte ends the output, so neither a zero byte nor the padding after it is appended.
    private static func appendCharacter(_ byte: UInt8, _ directive: FormatDirective, _ text: inout TextBuilder) throws(Failure) {
        let blanks = directive.width - 1
        if !directive.isLeftAligned { try text.append(UInt8(ascii: " "), count: blanks) }
        if byte == 0 { return }
        try text.append(byte)
        if directive.isLeftAligned { try text.append(UInt8(ascii: " "), count: blanks) }
    }

    private static func appendText(_ whole: ByteView, _ directive: FormatDirective, _ text: inout TextBuilder) throws(Failure) {
        // As in Lua, a long string is copied whole, and a shorter one ends at a zero byte.
        if directive.precision == nil && whole.count >= 100 { return try text.append(whole) }
        let shown = whole.slice(0, min(whole.count, directive.precision ?? whole.count))
        let count = shown.firstIndex(of: 0) ?? shown.count
        let blanks = directive.width - count
        if !directive.isLeftAligned { try text.append(UInt8(ascii: " "), count: blanks) }
        try text.append(shown.slice(0, count))
        if directive.isLeftAligned { try text.append(UInt8(ascii: " "), count: blanks) }
    }

    /// `%q`: quotes a string so that Lua reads it back unchanged.
    private static func appendQuoted(_ whole: ByteView, _ text: inout TextBuilder) throws(Failure) {
        try text.append(UInt8(ascii: "\""))
        var start = 0
        for index in 0..<whole.count {
            let byte = whole[index]
            if byte > UInt8(ascii: "\"") && byte != UInt8(ascii: "\\") { continue }
            try text.append(whole.slice(start, index - start))
            start = index + 1
            switch byte {
            case UInt8(ascii: "\""), UInt8(ascii: "\\"), UInt8(ascii: "\n"):
                try text.append(UInt8(ascii: "\\"))
                try text.append(byte)
            case UInt8(ascii: "\r"): try text.append("\\r")
            case 0: try text.append("\\000")
            default: try text.append(byte)
            }
        }
        try text.append(whole.dropFirst(start))
        try text.append(UInt8(ascii: "\""))
    }
}
