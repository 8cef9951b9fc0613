import Base
import Lua

/// Fuzzes the Lua engine with generated and damaged programs, under small limits.
///
/// Checks: nothing crashes; no run exceeds its limits; a program gives the same result after the same number of instructions,
/// regardless of pauses and of the string hash seed.
struct ScriptFuzz: FuzzTarget {
    private static let limits: Limits = {
        var limits = Limits()
        limits.instructionsMax = 30_000
        limits.bytesMax = 2 << 20
        limits.stringBytesMax = 1 << 18
        limits.formatBytesMax = 1 << 15
        limits.callDepthMax = 200
        limits.coroutineDepthMax = 20
        return limits
    }()
    /// The last native function may exceed the limit by its work on one string, because that work is counted afterwards.
    private static let instructionOvershootMax = limits.stringBytesMax / 4
    /// Memory in use may include garbage and the string that a function is about to create.
    private static let bytesMax = limits.bytesMax + 3 * limits.stringBytesMax

    private let engines = [ScriptFuzz.engine(seed: 1), ScriptFuzz.engine(seed: 2)]

    init() {}

    private static func engine(seed: UInt64) -> Engine {
        Engine(limits: limits, seed: seed)
    }

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        var generator = ScriptSource(seed: random.next())
        let (source, isIntact) = generator.next()
        let seed = random.next()
        let first = outcome(engines[0], source, seed: seed, budget: 1_000_000)
        if isIntact && first.text.hasPrefix("compile: ") {
            return .failed("a valid program failed to compile: \(first.text)", input: source)
        }
        if first.instructions > ScriptFuzz.limits.instructionsMax + ScriptFuzz.instructionOvershootMax {
            return .failed("a run exceeded the instruction limit: \(first.instructions)", input: source)
        }
        if first.bytes > ScriptFuzz.bytesMax {
            return .failed("a run exceeded the memory limit: \(first.bytes) bytes", input: source)
        }
        let second = outcome(engines[1], source, seed: seed, budget: 1 + random.index(below: 5000))
        if first.text != second.text || first.instructions != second.instructions {
            return .failed(
                "without pauses: \(first.text) (\(first.instructions) instructions); with pauses: \(second.text) (\(second.instructions))",
                input: source)
        }
        return .passed
    }

    private struct Outcome {
        var text: String
        var instructions = 0
        /// The peak memory use, measured at pauses and at the end.
        var bytes = 0
    }

    private func outcome(_ engine: Engine, _ source: [UInt8], seed: UInt64, budget: Int) -> Outcome {
        let unit: Engine.Unit
        do {
            unit = try source.withView { try engine.compile($0, name: ByteView("@user_script")) }
        } catch {
            let message = (error as? Engine.CompileError)?.message ?? []
            return Outcome(text: "compile: \(message.withView { $0.text })")
        }
        defer { engine.discard(unit) }
        engine.begin(seed: seed)
        defer { engine.end() }
        engine.call(unit.function, with: [])
        var bytes = 0
        while true {
            let text: String
            let progress = engine.resume(budget: budget)
            bytes = max(bytes, engine.bytesUsed)
            switch progress {
            case .paused, .waiting: continue
            case .finished(let values): text = values.map { show($0, engine, depth: 3) }.joined(separator: " ")
            case .failed(let value): text = "error " + show(value, engine, depth: 3)
            case .exceeded(let limit): text = "limit of \(limit)"
            }
            return Outcome(text: text, instructions: engine.instructionsUsed, bytes: bytes)
        }
    }

    /// Formats a value. Tables are shown in iteration order, which must be deterministic too.
    private func show(_ value: Value, _ engine: Engine, depth: Int) -> String {
        if let number = value.number { return "\(number)" }
        if let string = value.string {
            let view = string.view
            return view.count <= 80 ? escaped(view.array) : "\(view.count) bytes with hash \(hash(view, seed: 0))"
        }
        if value.kind == .boolean { return "\(value.isTruthy)" }
        guard let table = value.table, depth > 0 else { return "\(value.kind)" }
        var text = "{"
        var place = 0
        while let (key, value) = table.next(&place) {
            text += "\(show(key, engine, depth: depth - 1))=\(show(value, engine, depth: depth - 1)),"
        }
        return text + "}"
    }
}
