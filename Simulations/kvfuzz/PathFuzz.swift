import Base
import JSON

/// Fuzzes paths and regular expressions, and applies every operation to their matches.
///
/// Checks: nothing crashes; an error changes nothing; a replica with another seed and another layout of pages has the same
/// result, the same content and the same count of steps; copies keep their content.
struct PathFuzz: FuzzTarget {
    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        var source: JSONSource = JSONSource(&random)
        var limits: JSONLimits = JSONLimits()
        limits.stepsMax = random.chance(1, in: 8) ? random.index(below: 5000) : 300_000
        limits.growthBytesMax = 50_000
        var path: [UInt8] = []
        do {
            let setup: JSONContext = JSONContext(seed: random.next())
            var document: JSONDocument = try source.text().withView { try JSONDocument(text: $0, setup) }
            for _ in 0..<4 {
                path = source.path()
                if random.chance(1, in: 4) { source.corrupt(&path, tokens: #"[ ] ( ) ?( ' " \ . .. * , : - @ $ | {9 [^ (? é"#) }
                let value: JSONDocument = try source.text().withView { try JSONDocument(text: $0, setup) }
                let before: JSONDocument = document
                let encoded: [UInt8] = JSONFuzz.encoding(before)
                var replica: JSONDocument = try encoded.withView { try JSONFuzz.load($0, &random) }
                let choice: UInt64 = random.next()
                let first: Outcome = outcome(&document, path, value, choice, JSONContext(seed: 1, limits: limits))
                let second: Outcome = outcome(&replica, path, value, choice, JSONContext(seed: 2, limits: limits))
                if first != second { return .failed("the replicas differ: \(first) and \(second)", input: path) }
                if first.error != nil && !document.sharesContent(with: before) {
                    return .failed("an error changed data", input: path)
                }
                if JSONFuzz.encoding(before) != encoded { return .failed("a copy has changed", input: path) }
                document._checkInvariants()
            }
            return try JSONFuzz.problem(document, &random).map { .failed($0, input: path) } ?? .passed
        } catch {
            return .failed("valid input was refused: \(error)", input: path)
        }
    }

    private struct Outcome: Equatable {
        var result: [Int?] = []
        var error: JSONError?
        var steps: Int = 0
        var digest: UInt128 = 0
    }

    private func outcome(
        _ document: inout JSONDocument, _ path: [UInt8], _ value: JSONDocument, _ choice: UInt64, _ context: JSONContext
    )
        -> Outcome
    {
        var outcome: Outcome = Outcome()
        var random: RandomGenerator = RandomGenerator(seed: choice)
        do {
            outcome.result = try apply(&document, path.withView { try JSONPath($0, context) }, value, &random, context)
        } catch {
            outcome.error = error as? JSONError
        }
        outcome.steps = context.steps
        outcome.digest = document.digest(seed: 0)
        return outcome
    }

    private func apply(
        _ document: inout JSONDocument, _ path: JSONPath, _ value: JSONDocument, _ random: inout RandomGenerator,
        _ context: JSONContext
    ) throws -> [Int?] {
        let indexes: [Int] = [0, 0, 1, -1, -1, 2, -3, 50, -50, .max, .min]
        let first: Int = indexes[random.index(below: indexes.count)]
        let second: Int = indexes[random.index(below: indexes.count)]
        switch random.index(below: 12) {
        case 0: return [try document.set(path, to: value, when: first > 0 ? .ifAbsent : .always, context) ? 1 : 0]
        case 1: return [try document.merge(path, patch: value, context) ? 1 : 0]
        case 2, 3: return [try document.delete(path, context).count]
        case 4: return [try document.clear(path, context)]
        case 5: return try document.toggle(path, context).map { $0.map { $0 ? 1 : 0 } }
        case 6:
            let arithmetic: JSONArithmetic = second < 0 ? .add : second == 0 ? .multiply : .power { $0 / $1 }
            return try document.calculate(path, arithmetic, .integer(Int64(first)), context).map { $0?.compare(.integer(0)) }
        case 7:
            let text: [UInt8] = Array(("\"" + String(repeating: "é", count: random.index(below: 700)) + "\"").utf8)
            return try document.appendString(path, text.withView { try JSONDocument(text: $0, context) }, context)
        case 8: return try document.insert(path, [value, value], at: second > 0 ? nil : first, context)
        case 9: return try document.pop(path, at: first, context).map { $0 == nil ? nil : 1 }
        case 10: return try document.trim(path, start: first, stop: second, context)
        default:
            return try document.select(path, context).map {
                try $0.firstIndex(of: value.root, start: first, stop: second, context)
            }
        }
    }
}
