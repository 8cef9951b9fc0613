import Base
import Testing

@testable import Lua
@testable import TestSupport

@Suite struct NumberTextTests {
    static func text(_ value: Double) -> String { NumberText.withText(value) { $0.text } }

    static func parse(_ text: String) -> Double? { Array(text.utf8).withView { NumberText.parse($0) } }

    static func format(_ directive: FormatDirective, _ value: Double) -> String {
        withUnsafeTemporaryAllocation(byteCount: FormatDirective.bytesMax, alignment: 8) { space in
            var writer = RawWriter(space)
            directive.append(value, to: &writer)
            return ByteView(UnsafeRawBufferPointer(rebasing: space[..<writer.count])).text
        }
    }

    @Test(
        arguments: [
            (0, "0"), (-0.0, "-0"), (1, "1"), (-1, "-1"), (0.1, "0.1"), (1 / 3.0, "0.33333333333333"), (1e14, "1e+14"),
            (99_999_999_999_999, "99999999999999"), (123_456_789_012_345, "1.2345678901234e+14"), (1e-4, "0.0001"),
            (1e-5, "1e-05"),
            (1e100, "1e+100"), (.infinity, "inf"), (-.infinity, "-inf"), (.nan, "-nan"), (0.5, "0.5"), (-1.5e-300, "-1.5e-300"),
            (.leastNonzeroMagnitude, "4.9406564584125e-324"), (1.7976931348623157e308, "1.7976931348623e+308"),
            (0.000099999999999999999, "0.0001"),
            (99_999_999_999_999.95, "1e+14"), (9.99999999999995, "10"), (2.5000000000000004, "2.5"),
            (3.14159265358979, "3.1415926535898"),
        ] as [(Double, String)])
    func numbersHaveFourteenDigits(_ value: Double, _ text: String) { expectEqual(NumberTextTests.text(value), text) }

    @Test(
        arguments: [
            ("10", 10), (" 10 ", 10), ("\t1.5\n", 1.5), ("0x10", 16), ("0xA", 10), ("-0x10", -16), ("1e3", 1000), ("1e+3", 1000),
            (".5", 0.5), ("5.", 5),
            ("inf", .infinity), ("-Infinity", -.infinity), ("1\0abc", 1), ("0x1p4", 16), ("0x.8", 0.5), ("1e400", .infinity),
            ("1e-400", 0),
            ("00000000000000000000000000000001", 1), ("123456789012345678901234567890", 123456789012345678901234567890.0),
            ("9007199254740993", 9007199254740992),
            ("9007199254740993.00000000000000000000000001", 9007199254740994),
            ("2.2250738585072011e-308", 0x1.0p-1022 - 0x1p-1074),
            ("4.9406564584124654e-324", .leastNonzeroMagnitude), ("2.4703282292062327e-324", 0),
            ("2.4703282292062328e-324", .leastNonzeroMagnitude),
            ("0e999999999999999999999", 0),
        ] as [(String, Double)])
    func numericStringsAreParsed(_ text: String, _ value: Double) {
        expectEqual(NumberTextTests.parse(text)?.bitPattern, value.bitPattern)
    }

    @Test(arguments: ["", " ", "a", "1a", "1 2", "0x", "0xg", "--1", "- 1", "+", ".", "e5", "1e", "1e+", "\0", "١"])
    func nonNumericStringsAreRejected(_ text: String) { #expect(NumberTextTests.parse(text) == nil) }

    @Test(
        arguments: [
            ("ff", 16, 255), ("FF", 16, 255), ("0xff", 16, 255), ("z", 36, 35), ("777", 8, 511), (" 101 ", 2, 5),
            ("-1", 16, 0x1p64),
            ("99999999999999999999999", 11, 0x1p64),
        ] as [(String, Int, Double)])
    func numbersAreParsedInOtherBases(_ text: String, _ radix: Int, _ value: Double) {
        expectEqual(Array(text.utf8).withView { NumberText.parse($0, radix: radix) }, value)
    }

    @Test(arguments: [("8", 8), ("", 10), ("1.0", 10 + 1), ("0x", 16), ("1 1", 2)])
    func digitsOutsideTheBaseAreRejected(_ text: String, _ radix: Int) {
        #expect(Array(text.utf8).withView { NumberText.parse($0, radix: radix) } == nil)
    }

    /// Doubles of all magnitudes, many of them close to a rounding boundary.
    static func value(_ random: inout RandomGenerator) -> Double {
        switch random.index(below: 6) {
        case 0: return Double(bitPattern: random.next())
        case 1: return Double(Int64(bitPattern: random.next()) >> Int64(random.index(below: 63)))
        case 2: return Double(random.next(below: 1_000_000_000)) / Double(DecimalDigits.powersOfTen[random.index(below: 10)])
        case 3: return (Double(random.next(below: 1_000_000)) + 0.5) / Double(1 << random.index(below: 20))
        case 4:
            let power = Double(DecimalDigits.powersOfTen[random.index(below: 19)])
            return random.chance(1, in: 2) ? power.nextDown : 1 / power
        default: return Double(random.next() >> 11) * 0x1p-53
        }
    }

    @Test(.enabled(if: LuaPeer.isInstalled, "lua5.1 is not installed"))
    func allDirectivesAgreeWithLua() throws {
        var random = RandomGenerator(seed: 1)
        var program = "local n, f = tonumber, string.format\n"
        var ours: [String] = []
        for _ in 0..<4000 {
            let value = NumberTextTests.value(&random)
            if !value.isFinite { continue }
            let (significand, exponent) = value.integerParts
            let literal = "\(value.sign == .minus ? "-" : "")0x\(String(significand, radix: 16))p\(exponent)"
            var directive = FormatDirective()
            directive.conversion = Array("eEfgG".utf8)[random.index(below: 5)]
            var flags = ""
            if random.chance(1, in: 4) { directive.isLeftAligned = true; flags += "-" }
            if random.chance(1, in: 4) { directive.hasPlus = true; flags += "+" }
            if random.chance(1, in: 4) { directive.hasBlank = true; flags += " " }
            if random.chance(1, in: 4) { directive.isAlternative = true; flags += "#" }
            if random.chance(1, in: 4) { directive.hasZeros = true; flags += "0" }
            if random.chance(1, in: 2) {
                directive.width = random.index(below: 40); if directive.width > 0 { flags += "\(directive.width)" }
            }
            if random.chance(3, in: 4) {
                directive.precision = random.index(below: random.chance(1, in: 10) ? 100 : 20)
                flags += ".\(directive.precision ?? 0)"
            }
            let letter = Character(UnicodeScalar(directive.conversion))
            program += "print(n'\(literal)', f('%\(flags)\(letter)', n'\(literal)'), f('%.17g', '\(value)'))\n"
            var exact = FormatDirective()
            exact.conversion = UInt8(ascii: "g")
            exact.precision = 17
            let read = NumberTextTests.parse("\(value)") ?? .nan
            expectEqual(NumberTextTests.parse(literal), value)
            ours.append(
                [NumberTextTests.text(value), NumberTextTests.format(directive, value), NumberTextTests.format(exact, read)]
                    .joined(separator: "\t")
            )
        }
        let theirs = try LuaPeer.lines(program)
        expectEqual(theirs.count, ours.count)
        for (mine, other) in zip(ours, theirs) where mine != other {
            // glibc omits the zeros of "%#g" when rounding produces a power of ten.
            if other.contains("1.e") || other.contains("1.E") { continue }
            Issue.record("\(mine) instead of \(other)")
            break
        }
    }
}
