import Base
import Testing

@testable import Lua
@testable import TestSupport

@Suite struct MathLibraryTests {
    /// Returns an argument in the range that is interesting for the function.
    private static func argument(_ name: String, _ random: inout RandomGenerator) -> Double {
        let fraction = Double(random.next() >> 11) * 0x1p-53
        let sign = random.chance(1, in: 2) ? 1.0 : -1
        if random.chance(1, in: 12) {
            return random.chance(1, in: 2)
                ? Double(bitPattern: random.next()) : [0, -0.0, 1, -1, .infinity, -.infinity, .nan, 0.5][random.index(below: 8)]
        }
        switch name {
        case "asin", "acos": return sign * (random.chance(1, in: 4) ? 1 - fraction * 1e-6 : fraction)
        case "exp", "sinh", "cosh": return sign * fraction * [1e-3, 1, 30, 750][random.index(below: 4)]
        case "log", "log10":
            return random.chance(1, in: 2)
                ? 0.5 + fraction * 1.5
                : fraction * Double(sign: .plus, exponent: random.index(below: 2000) - 1000, significand: 1)
        case "tanh": return sign * fraction * 25
        default: return sign * fraction * [1e-3, 1, 10, 1e5, 1e22][random.index(below: 5)]
        }
    }

    /// The distance between two doubles in units in the last place.
    private static func distance(_ a: Double, _ b: Double) -> UInt64 {
        if a.isNaN || b.isNaN { return a.isNaN == b.isNaN ? 0 : .max }
        if a == b { return a.sign == b.sign ? 0 : .max }
        if a.sign != b.sign || a.isInfinite || b.isInfinite { return .max }
        return a.bitPattern > b.bitPattern ? a.bitPattern - b.bitPattern : b.bitPattern - a.bitPattern
    }

    /// For most of these functions, both glibc and Coracle are accurate to less than one unit.
    @Test(
        .enabled(if: LuaPeer.isInstalled, "lua5.1 is not installed"),
        arguments: [
            ("sin", 1), ("cos", 1), ("tan", 1), ("asin", 1), ("acos", 1), ("atan", 1), ("exp", 1), ("log", 1), ("log10", 2),
            ("sinh", 2), ("cosh", 2), ("tanh", 3),
            ("sqrt", 0), ("floor", 0), ("ceil", 0), ("abs", 0), ("frexp", 0), ("modf", 0), ("deg", 0), ("rad", 0), ("atan2", 1),
            ("pow", 1), ("fmod", 0), ("ldexp", 0),
        ] as [(String, UInt64)])
    func functionsAgreeWithLua(_ name: String, _ most: UInt64) throws {
        var random = RandomGenerator(seed: 7)
        let engine = Engine()
        let function = engine.function("math", name)
        let isBinary = ["atan2", "pow", "fmod", "ldexp"].contains(name)
        var program =
            """
            local n, f, m = tonumber, string.format, math.\(name)
            local function p(...)
              local t = {}
              for i = 1, select('#', ...) do t[i] = f('%.17g', (select(i, ...))) end
              print(table.concat(t, ' '))
            end

            """
        var calls: [[Double]] = []
        for _ in 0..<4000 {
            var arguments = [MathLibraryTests.argument(name == "pow" ? "log" : name, &random)]
            if isBinary {
                switch name {
                case "pow": arguments.append(MathLibraryTests.argument(random.chance(1, in: 2) ? "tanh" : "exp", &random))
                case "ldexp": arguments.append(Double(random.index(below: 2300) - 1150))
                default: arguments.append(MathLibraryTests.argument(name, &random))
                }
            }
            calls.append(arguments)
            program += "p(m(" + arguments.map { $0.isNaN ? "0/0" : "n'\($0)'" }.joined(separator: ",") + "))\n"
        }
        let theirs = try LuaPeer.lines(program)
        expectEqual(theirs.count, calls.count)
        var differences: [UInt64: Int] = [:]
        for (arguments, line) in zip(calls, theirs) {
            let mine = try engine.call(function, arguments.map { Value($0) }).map { $0.asNumber }
            let others = line.split(separator: " ").map { Double($0) ?? .nan }
            expectEqual(mine.count, others.count)
            for (a, b) in zip(mine, others) {
                let distance = MathLibraryTests.distance(a, b)
                differences[distance, default: 0] += 1
                if distance > most {
                    Issue.record("\(name)(\(arguments)) = \(a) instead of \(b)")
                    return
                }
            }
        }
        // Nearly all results are bit-identical to the C library's.
        let equal = differences[0] ?? 0
        #expect(Double(equal) > 0.8 * Double(calls.count), "\(differences)")
    }

    /// A machine that computed different bits would diverge from the other replicas.
    @Test func resultsAreBitForBitStable() throws {
        let engine = Engine()
        func bits(_ name: String, _ arguments: Double...) throws -> UInt64 {
            try engine.call(engine.function("math", name), arguments.map { Value($0) })[0].asNumber.bitPattern
        }
        var sum: UInt64 = 0
        for index in 1...2000 {
            let x = Double(index) * 0.37
            for name in ["sin", "cos", "tan", "atan", "exp", "log", "log10", "sinh", "cosh", "tanh"] {
                sum = sum &* 0x9E37_79B9_7F4A_7C15 &+ (try bits(name, name == "sin" ? x * x * x * x : x))
            }
            sum = sum &* 0x9E37_79B9_7F4A_7C15 &+ (try bits("pow", x, 1 / x))
        }
        expectEqual(sum, 2_694_113_171_258_069_408)
    }

    /// The numbers that the first script gets in a fresh Redis 7.0. Redis continues the sequence in the next script, but here the
    /// host supplies a seed.
    @Test func seedZeroMatchesRedis() throws {
        let engine = Engine()
        let source = "return string.format('%.17g %.17g %d', math.random(), math.random(), math.random(100))"
        let script = try LuaProgram.compile(source, engine)
        for _ in 0..<2 {
            engine.begin(seed: 0)
            engine.call(script.function, with: [])
            guard case .finished(let values) = engine.resume(budget: 1000) else { Issue.record("the script must finish"); return }
            expectEqual(values.first?.string?.text, "0.39646477363839039 0.84048536971234034 36")
            engine.end()
        }
    }

    /// `math.randomseed(42)` and then `math.random` in Redis 7.0.
    @Test func randomseedMatchesRedis() throws {
        let engine = Engine()
        _ = try engine.call(engine.function("math", "randomseed"), [Value(42)])
        func random(_ arguments: Int...) throws -> Double {
            try engine.call(engine.function("math", "random"), arguments.map { Value($0) })[0].asNumber
        }
        let first = try (0..<6).map { _ in try random() }
        expectEqual(
            first,
            [
                0.74452500033403046, 0.34270147855519384, 0.11108528222473585, 0.42233895809498567, 0.081111170854936895,
                0.85644070797434113,
            ])
        try expectEqual(random(10), 5)
        try expectEqual(random(5, 9), 7)
    }
}

extension Engine {
    fileprivate func function(_ library: String, _ name: String) -> Value {
        globals.get(heap.makeString(library), heap).table?.get(heap.makeString(name), heap) ?? .nil
    }
}
