import Base

extension Library {
    /// `bit`: operations on 32 bits (the interface of Lua BitOp).
    package static let bit = Library(
        "bit",
        [
            ("arshift", BitLibrary.arshift), ("band", BitLibrary.band), ("bnot", BitLibrary.bnot), ("bor", BitLibrary.bor),
            ("bswap", BitLibrary.bswap), ("bxor", BitLibrary.bxor), ("lshift", BitLibrary.lshift), ("rol", BitLibrary.rol),
            ("ror", BitLibrary.ror), ("rshift", BitLibrary.rshift), ("tobit", BitLibrary.tobit), ("tohex", BitLibrary.tohex),
        ])
}

/// Arguments are rounded to the nearest integer and taken modulo 2^32. Results are signed.
enum BitLibrary {
    private static func bits(_ call: Call, _ index: Int) throws(Failure) -> UInt32 {
        // Adding 1.5 * 2^52 leaves the integer in the low bits, whatever the size of the number.
        UInt32(truncatingIfNeeded: (try call.number(index) + 6_755_399_441_055_744).bitPattern)
    }

    private static func push(_ bits: UInt32, _ call: inout Call) { call.push(Int(Int32(bitPattern: bits))) }

    static func tobit(_ call: inout Call) throws(Failure) { push(try bits(call, 0), &call) }
    static func bnot(_ call: inout Call) throws(Failure) { push(~(try bits(call, 0)), &call) }
    static func bswap(_ call: inout Call) throws(Failure) { push(try bits(call, 0).byteSwapped, &call) }

    static func band(_ call: inout Call) throws(Failure) {
        var result = try bits(call, 0)
        for index in stride(from: 1, to: call.count, by: 1) { result &= try bits(call, index) }
        push(result, &call)
    }

    static func bor(_ call: inout Call) throws(Failure) {
        var result = try bits(call, 0)
        for index in stride(from: 1, to: call.count, by: 1) { result |= try bits(call, index) }
        push(result, &call)
    }

    static func bxor(_ call: inout Call) throws(Failure) {
        var result = try bits(call, 0)
        for index in stride(from: 1, to: call.count, by: 1) { result ^= try bits(call, index) }
        push(result, &call)
    }

    static func lshift(_ call: inout Call) throws(Failure) { push(try bits(call, 0) &<< (try bits(call, 1)), &call) }
    static func rshift(_ call: inout Call) throws(Failure) { push(try bits(call, 0) &>> (try bits(call, 1)), &call) }

    static func arshift(_ call: inout Call) throws(Failure) {
        let number = Int32(bitPattern: try bits(call, 0))
        push(UInt32(bitPattern: number &>> Int32(bitPattern: try bits(call, 1))), &call)
    }

    static func rol(_ call: inout Call) throws(Failure) {
        let number = try bits(call, 0)
        let positions = try bits(call, 1)
        push(number &<< positions | number &>> (0 &- positions), &call)
    }

    static func ror(_ call: inout Call) throws(Failure) {
        let number = try bits(call, 0)
        let positions = try bits(call, 1)
        push(number &>> positions | number &<< (0 &- positions), &call)
    }

    /// `bit.tohex`. The second argument is the number of digits; a negative number selects upper case.
    static func tohex(_ call: inout Call) throws(Failure) {
        var rest = try bits(call, 0)
        let wanted = call.count > 1 ? Int32(bitPattern: try bits(call, 1)) : 8
        let count = Int(min(wanted.magnitude, 8))
        let letters = UInt8(ascii: wanted < 0 ? "A" : "a") - 10
        let text = call.heap.makeString(count: count)
        let digits = (text.object + ByteString.bytesOffset).assumingMemoryBound(to: UInt8.self)
        for position in stride(from: count - 1, through: 0, by: -1) {
            let digit = UInt8(truncatingIfNeeded: rest & 15)
            digits[position] = digit < 10 ? UInt8(ascii: "0") + digit : letters + digit
            rest >>= 4
        }
        call.push(Value(text))
    }
}
