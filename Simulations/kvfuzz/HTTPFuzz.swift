import Base
import HTTP

/// Fuzzes the HTTP request parser with valid and corrupted requests, and with noise.
///
/// Checks: nothing crashes; the outcome does not depend on how the input is split; a path begins with a slash and contains no
/// line break; input that cannot become a request is refused within the size limit.
struct HTTPFuzz: FuzzTarget {
    private let input = ByteBuffer(capacity: 1024)

    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        input.removeAll()
        generate(&random)
        var bytes = input.view.array
        while random.chance(1, in: 2) && !bytes.isEmpty {
            let at = random.index(below: bytes.count)
            switch random.index(below: 4) {
            case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
            case 1: bytes.removeSubrange(at..<min(bytes.count, at + 1 + random.index(below: 8)))
            case 2: bytes.insert(contentsOf: pick(["\r\n", "\n", "\r", " ", ":", "\0", "\r\n\r\n"], &random).utf8, at: at)
            default: bytes.insert(contentsOf: bytes[at..<min(bytes.count, at + 1 + random.index(below: 64))], at: at)
            }
        }
        var unsplitParser = HTTPRequestParser()
        let outcome = bytes.withView { unsplitParser.next(in: $0) }
        if let problem = HTTPFuzz.problem(outcome, count: bytes.count) { return .failed(problem, input: bytes) }
        var parser = HTTPRequestParser()
        var (count, splitOutcome) = (0, HTTPRequestParser.Outcome.incomplete)
        while count < bytes.count, splitOutcome == .incomplete {
            count = min(bytes.count, count + 1 + random.index(below: 40))
            splitOutcome = bytes[..<count].withUnsafeBytes { parser.next(in: ByteView($0)) }
        }
        return splitOutcome == outcome
            ? .passed : .failed("split input gives \(splitOutcome), but unsplit input gives \(outcome)", input: bytes)
    }

    private static func problem(_ outcome: HTTPRequestParser.Outcome, count: Int) -> String? {
        switch outcome {
        case .request(let request):
            let isPath = request.path.hasPrefix("/") && request.path.utf8.allSatisfy { $0 > 0x20 && $0 < 0x7F && $0 != 0x3F }
            return isPath ? nil : "an invalid path was accepted: \(request.path)"
        case .incomplete:
            return count < HTTPRequestParser.headBytesMax ? nil : "the head is still incomplete after \(count) bytes"
        case .refusal: return nil
        }
    }

    private func generate(_ random: inout RandomGenerator) {
        let end = random.chance(1, in: 8) ? "\n" : "\r\n"
        let method = pick(["GET", "GET", "GET", "HEAD", "POST", "get", "PRI"], &random)
        let target = pick(["/", "/metrics", "/ready?a=b", "http://a/b", "http://a", "*", "a", "/%00"], &random)
        input.append(
            text: "\(method) \(target) \(pick(["HTTP/1.1", "HTTP/1.1", "HTTP/1.0", "HTTP/2.0", "HTTP/1"], &random))" + end)
        for _ in 0..<(random.chance(1, in: 64) ? 800 : random.index(below: 5)) {
            let name = pick(["Host", "host", "Accept", "Content-Length", "Transfer-Encoding", "X", ""], &random)
            input.append(text: "\(name): \(pick(["a", "0", "12", "*/*", ""], &random))" + end)
        }
        if random.chance(7, in: 8) { input.append(text: end) }
    }

    private func pick(_ words: [String], _ random: inout RandomGenerator) -> String { words[random.index(below: words.count)] }
}
