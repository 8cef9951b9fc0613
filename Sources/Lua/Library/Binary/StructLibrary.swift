import Base

extension Library {
    /// The `struct` library: packs values into C structures and unpacks them.
    package static let `struct` = Library(
        "struct", [("pack", StructLibrary.pack), ("size", StructLibrary.size), ("unpack", StructLibrary.unpack)])
}

enum StructLibrary {
    /// Iterates over the options of a format string.
    private struct Format {
        private let text: ByteView
        private let heap: Heap
        private var place = 0
        private(set) var isBigEndian = false
        /// The maximum alignment, in bytes.
        private var alignment = 1

        /// The letter of the current option.
        private(set) var option: UInt8 = 0
        /// The size of the option's value in bytes; 0 if it has no value or a variable size.
        private(set) var size = 0

        private let isLenient: Bool

        init(_ text: ByteView, _ heap: Heap, isLenient: Bool = false) throws(Failure) {
            let most = heap.state.pointee.limits.formatBytesMax
            if text.count > most {
                throw .value(Value(heap.makeString("format of \(text.count) bytes, and \(most) are the limit")))
            }
            self.text = text.slice(0, text.firstIndex(of: 0) ?? text.count)
            self.heap = heap
            self.isLenient = isLenient
            // Charge a few instructions for each format character.
            heap.charge(bytes: text.count * 16)
        }

        /// Reads the next option; false at the end.
        mutating func next() throws(Failure) -> Bool {
            if place == text.count { return false }
            option = text[place]
            place += 1
            switch option {
            case UInt8(ascii: "b"), UInt8(ascii: "B"), UInt8(ascii: "x"): size = 1
            case UInt8(ascii: "h"), UInt8(ascii: "H"): size = 2
            case UInt8(ascii: "f"): size = 4
            case UInt8(ascii: "l"), UInt8(ascii: "L"), UInt8(ascii: "d"): size = 8
            case UInt8(ascii: "c"): size = try number(default: 1)
            case UInt8(ascii: "i"), UInt8(ascii: "I"):
                size = try number(default: 4)
                if size > 32 { throw .text("integral size \(size) is larger than limit of 32", heap) }
            case UInt8(ascii: "s"), UInt8(ascii: " "): size = 0
            case UInt8(ascii: "<"): (size, isBigEndian) = (0, false)
            case UInt8(ascii: ">"): (size, isBigEndian) = (0, true)
            case UInt8(ascii: "!"):
                size = 0
                alignment = try number(default: 8)
                if alignment == 0 || alignment & (alignment - 1) != 0 {
                    throw .text("alignment \(alignment) is not a power of 2", heap)
                }
            default:
                // `struct.size` ignores unknown letters and digits.
                if !isLenient || !ASCIIClass.isAlphanumeric(option) { throw unknown }
                size = 0
            }
            return true
        }

        private var unknown: Failure {
            let message = Array("invalid format option '".utf8) + [option] + Array("'".utf8)
            return .argumentText(0, Value(message.withView { heap.makeString($0) }))
        }

        private mutating func number(default other: Int) throws(Failure) -> Int {
            if place == text.count || !ASCIIClass.isDigit(text[place]) { return other }
            var number = 0
            while place < text.count, ASCIIClass.isDigit(text[place]) {
                number = number * 10 + Int(text[place] & 15)
                if number > Int(Int32.max) { throw .message("integral size overflow") }
                place += 1
            }
            return number
        }

        /// The padding that aligns the current option's value at `offset`.
        func padding(at offset: Int) -> Int {
            if size == 0 || option == UInt8(ascii: "c") { return 0 }
            let size = min(size, alignment)
            return (size - (offset & (size - 1))) & (size - 1)
        }
    }

    static func size(_ call: inout Call) throws(Failure) {
        var format = try Format(call.string(0).view, call.heap, isLenient: true)
        var total = 0
        while try format.next() {
            if format.option == UInt8(ascii: "s") { throw .argument(0, "option 's' has no fixed size") }
            if format.option == UInt8(ascii: "c") && format.size == 0 { throw .argument(0, "option 'c0' has no fixed size") }
            total += format.padding(at: total) + format.size
        }
        call.push(total)
    }

    // MARK: writing

    static func pack(_ call: inout Call) throws(Failure) {
        var format = try Format(call.string(0).view, call.heap)
        var text = try TextBuilder(call.heap)
        do {
            var argument = 1
            while try format.next() {
                try text.append(0, count: format.padding(at: text.count))
                switch format.option {
                case UInt8(ascii: " "), UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "!"): continue
                case UInt8(ascii: "x"): try text.append(0)
                default:
                    try append(format, call, argument, to: &text)
                    argument += 1
                }
            }
        } catch {
            text.free()
            throw error
        }
        call.push(Value(try text.finish()))
    }

    private static func append(_ format: Format, _ call: Call, _ argument: Int, to text: inout TextBuilder) throws(Failure) {
        switch format.option {
        case UInt8(ascii: "c"), UInt8(ascii: "s"):
            if argument >= call.count { throw .argument(argument, "string expected, got nil") }
            let value = try call.string(argument).view
            let size = format.size == 0 ? value.count : format.size
            // The error message deliberately names the next argument.
            if value.count < size { throw .argument(argument + 1, "string too short") }
            try text.append(value.slice(0, size))
            if format.option == UInt8(ascii: "s") { try text.append(0) }
        case UInt8(ascii: "f"):
            let value: Double = try number(call, argument)
            let bits: UInt32 = isReplacedNaN(value, call) ? 0xFFC0_0000 : Float(value).bitPattern
            try text.append(bigEndian: format.isBigEndian ? bits : bits.byteSwapped)
        case UInt8(ascii: "d"):
            let value: Double = try number(call, argument)
            let bits: UInt64 = isReplacedNaN(value, call) ? 0xFFF8_0000_0000_0000 : value.bitPattern
            try text.append(bigEndian: format.isBigEndian ? bits : bits.byteSwapped)
        default:
            let number = try number(call, argument)
            let bits =
                number < 0x1p63 ? UInt64(bitPattern: Int64(try call.integer(argument))) : number < 0x1p64 ? UInt64(number) : 0
            for index in 0..<format.size {
                let position = format.isBigEndian ? format.size - 1 - index : index
                try text.append(position < 8 ? UInt8(truncatingIfNeeded: bits >> UInt64(position * 8)) : 0)
            }
        }
    }

    /// The sign of 0/0 differs between processors. Every NaN is stored as that of x86-64, as in cmsgpack.
    private static func isReplacedNaN(_ value: Double, _ call: Call) -> Bool {
        value.isNaN && call.heap.state.pointee.limits.packsOneNaN
    }

    private static func number(_ call: Call, _ argument: Int) throws(Failure) -> Double {
        if argument >= call.count { throw .argument(argument, "number expected, got nil") }
        return try call.number(argument)
    }

    // MARK: reading

    /// Lua's limit of 8000 stack values for a native function, minus two.
    private static let resultsMax = 7998

    static func unpack(_ call: inout Call) throws(Failure) {
        var format = try Format(call.string(0).view, call.heap)
        let data = try call.string(1).view
        // An out-of-range position is caught below.
        var position = try call.integer(2, default: 1) &- 1
        if position == -1 { throw .argument(2, "offset must be 1 or greater") }
        let first = call.top - call.base
        while try format.next() {
            if call.top - call.base > resultsMax { throw .message("stack overflow (too many results)") }
            position &+= format.padding(at: position)
            if position < 0 || position > data.count || format.size > data.count - position {
                throw .argument(1, "data string too short")
            }
            switch format.option {
            case UInt8(ascii: " "), UInt8(ascii: "<"), UInt8(ascii: ">"), UInt8(ascii: "!"), UInt8(ascii: "x"): break
            case UInt8(ascii: "s"):
                guard let end = data.firstIndex(of: 0, from: position) else {
                    call.heap.charge(bytes: data.count - position)
                    throw .message("unfinished string in data")
                }
                call.push(data.slice(position, end - position))
                position = end + 1
            case UInt8(ascii: "c") where format.size == 0:
                // The previous value is the size, and is not returned as a result.
                if call.top - call.base == first { throw .message("format 'c0' needs a previous size") }
                let previous = call.top[-1]
                guard let size = previous.number ?? previous.string.flatMap({ NumberText.parse($0.view, call.heap) }) else {
                    throw .message("format 'c0' needs a previous size")
                }
                if !(size > -1 && size <= Double(data.count - position)) { throw .argument(1, "data string too short") }
                call.top -= 1
                call.push(data.slice(position, Int(size)))
                position += Int(size)
            case UInt8(ascii: "c"): call.push(data.slice(position, format.size))
            case UInt8(ascii: "f"):
                let bits = data.integer(at: position, as: UInt32.self)
                call.push(Double(Float(bitPattern: format.isBigEndian ? bits.byteSwapped : bits)))
            case UInt8(ascii: "d"):
                let bits = data.integer(at: position, as: UInt64.self)
                call.push(Double(bitPattern: format.isBigEndian ? bits.byteSwapped : bits))
            default: call.push(integer(data.slice(position, format.size), format))
            }
            position += format.size
        }
        call.push(position &+ 1)
    }

    private static func integer(_ bytes: ByteView, _ format: Format) -> Double {
        var bits: UInt64 = 0
        for index in 0..<min(bytes.count, 8) {
            bits |= UInt64(bytes[format.isBigEndian ? bytes.count - 1 - index : index]) << UInt64(index * 8)
        }
        // Lower-case options are signed.
        if format.option < UInt8(ascii: "a") { return Double(bits) }
        let unused = UInt64(max(0, 64 - bytes.count * 8))
        return bytes.isEmpty ? 0 : Double(Int64(bitPattern: bits << unused) >> Int64(unused))
    }
}
