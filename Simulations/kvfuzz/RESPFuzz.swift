import Base
import RESP

/// Fuzzes the request and reply parsers with valid streams, mutated streams and RESP-like noise.
///
/// Checks: nothing crashes; a parser consumes no more than its input; the outcome does not depend on how the input is split; a
/// parsed command survives a round trip; the reply scanner finds the same boundaries as the reply parser.
struct RESPFuzz: FuzzTarget {
    private let input = ByteBuffer(capacity: 1024)
    private let feed = ByteBuffer(capacity: 1024)
    private let unsplitOutcomes = ByteBuffer(capacity: 1024)
    private let splitOutcomes = ByteBuffer(capacity: 1024)
    private let reparsedOutcomes = ByteBuffer(capacity: 1024)
    private let encoded = ByteBuffer(capacity: 1024)
    private let arguments = Arguments()
    private let argumentBytes = ByteBuffer(capacity: 1024)

    init() {}

    mutating func run(_ random: inout RandomGenerator) -> FuzzVerdict {
        input.removeAll()
        if random.chance(1, in: 3) {
            generateReplies(&random)
            mutate(&random)
            return checkReplies(&random)
        }
        generateRequests(&random)
        mutate(&random)
        return checkRequests(&random)
    }

    // MARK: generating inputs

    private func generateRequests(_ random: inout RandomGenerator) {
        if random.chance(1, in: 16) {
            return noise(&random, of: ByteView("*$0123456789-\r\n\n\"'\\x a"), random.index(below: 80))
        }
        for _ in 0...random.index(below: 4) {
            if random.chance(1, in: 4) {
                noise(&random, of: ByteView("abc   \"\"''\\nx41\t"), random.index(below: 24))
                input.append(random.chance(1, in: 2) ? "\r\n" : "\n")
                continue
            }
            let count = random.chance(1, in: 32) ? 30 + random.index(below: 40) : 1 + random.index(below: 4)
            let writer = CommandWriter(input)
            writer.begin(count)
            for _ in 0..<count {
                argumentBytes.removeAll()
                let length = random.chance(1, in: 32) ? random.index(below: 400) : random.index(below: 12)
                for _ in 0..<length { argumentBytes.append(byte: UInt8(truncatingIfNeeded: random.next())) }
                writer.argument(argumentBytes.view)
            }
        }
    }

    private func generateReplies(_ random: inout RandomGenerator) {
        if random.chance(1, in: 16) {
            return noise(&random, of: ByteView("+-:$*_%~>,#(=!|0123456789\r\n\r\n-tf?."), random.index(below: 80))
        }
        let writer = ReplyWriter(input, version: random.chance(1, in: 4) ? .two : .three)
        for _ in 0...random.index(below: 3) { reply(writer, &random, depth: 0) }
    }

    private func reply(_ writer: ReplyWriter, _ random: inout RandomGenerator, depth: Int) {
        let count = random.index(below: 4)
        switch random.index(below: depth < 4 ? 14 : 9) {
        case 0: writer.ok()
        case 1: writer.error("ERR no")
        case 2: writer.integer(Int64(truncatingIfNeeded: random.next()) >> Int64(random.index(below: 64)))
        case 3: writer.bulk(input.isEmpty ? "" : "a\r\n$1")
        case 4: writer.null()
        case 5: writer.double(Double(bitPattern: random.next()))
        case 6: writer.boolean(count == 0)
        case 7: writer.bigNumber(ByteView("-123456789012345678901234567890"))
        case 8: writer.verbatim(ByteView("text"))
        case 9, 10:
            writer.array(count)
            for _ in 0..<count { reply(writer, &random, depth: depth + 1) }
        case 11:
            writer.map(count)
            for _ in 0..<count * 2 { reply(writer, &random, depth: depth + 1) }
        case 12:
            writer.set(count)
            for _ in 0..<count { reply(writer, &random, depth: depth + 1) }
        default:
            writer.push(count)
            for _ in 0..<count { reply(writer, &random, depth: depth + 1) }
        }
    }

    private func noise(_ random: inout RandomGenerator, of alphabet: ByteView, _ count: Int) {
        for _ in 0..<count { input.append(byte: alphabet[random.index(below: alphabet.count)]) }
    }

    /// Changes, removes or inserts some bytes, or leaves the input unchanged.
    private func mutate(_ random: inout RandomGenerator) {
        while random.chance(1, in: 2) && !input.isEmpty {
            var bytes = input.view.array
            let at = random.index(below: bytes.count)
            switch random.index(below: 5) {
            case 0: bytes[at] = UInt8(truncatingIfNeeded: random.next())
            case 1: bytes[at] ^= 1 << UInt8(random.index(below: 8))
            case 2: bytes.removeSubrange(at..<min(bytes.count, at + 1 + random.index(below: 8)))
            case 3:
                let tokens = ["\r\n", "\r", "\n", "$", "*", "$-1\r\n", "*0\r\n", "999999999999", "-", "\0", "\"", "*2\r\n"]
                bytes.insert(contentsOf: tokens[random.index(below: tokens.count)].utf8, at: at)
            default: bytes.insert(contentsOf: bytes[at..<min(bytes.count, at + 1 + random.index(below: 32))], at: at)
            }
            input.removeAll()
            input.append(bytes)
        }
    }

    // MARK: checks

    private func checkRequests(_ random: inout RandomGenerator) -> FuzzVerdict {
        var limits = RequestLimits()
        if random.chance(1, in: 2) {
            limits.argumentsMax = 40
            limits.bulkBytesMax = 300
            limits.inlineBytesMax = 20
            limits.queryBufferMax = 600
        }
        unsplitOutcomes.removeAll()
        splitOutcomes.removeAll()
        encoded.removeAll()
        if let problem = parse(input.view, limits, chunkSize: { input.count }, into: unsplitOutcomes, encoding: true) {
            return failed(problem)
        }
        // Chunk sizes range from single bytes to the whole input.
        let chunkSizeMax = 1 + random.index(below: random.chance(1, in: 4) ? 1 : max(1, input.count))
        if let problem = parse(
            input.view, limits, chunkSize: { 1 + random.index(below: chunkSizeMax) }, into: splitOutcomes, encoding: false)
        {
            return failed(problem)
        }
        if !unsplitOutcomes.view.equals(splitOutcomes.view) {
            return failed("parsing a request depends on how the input is split")
        }
        reparsedOutcomes.removeAll()
        if let problem = parse(
            encoded.view, RequestLimits(), chunkSize: { encoded.count }, into: reparsedOutcomes, encoding: false)
        {
            return failed(problem)
        }
        return .passed
    }

    private func failed(_ problem: String) -> FuzzVerdict { .failed(problem, input: input.view.array) }

    /// Parses `bytes` in chunks and records all outcomes. With `encoding`, each command is also encoded and parsed again, and
    /// must give the same arguments.
    private func parse(
        _ bytes: ByteView, _ limits: RequestLimits, chunkSize: () -> Int, into outcomes: ByteBuffer, encoding: Bool
    ) -> String? {
        var parser = RequestParser(limits: limits)
        feed.removeAll()
        var offset = 0
        while offset < bytes.count {
            let size = min(bytes.count - offset, max(1, chunkSize()))
            feed.append(bytes.slice(offset, size))
            offset += size
            reading: while true {
                switch parser.next(in: feed.view, arguments: arguments) {
                case .command(let consumed):
                    if consumed <= 0 || consumed > feed.count { return "consumed \(consumed) of \(feed.count) bytes" }
                    let start = outcomes.count
                    outcomes.append(byte: 1)
                    for index in 0..<arguments.count {
                        outcomes.append(integer: UInt32(arguments[index].count))
                        outcomes.append(arguments[index])
                    }
                    if encoding, let problem = checkRoundTrip(outcomes.view.dropFirst(start)) { return problem }
                    feed.consume(consumed)
                case .empty(let consumed):
                    if consumed <= 0 || consumed > feed.count { return "consumed \(consumed) of \(feed.count) bytes" }
                    outcomes.append(byte: 2)
                    feed.consume(consumed)
                case .incomplete(let need):
                    if need <= feed.count { return "the parser asks for \(need) bytes but already has \(feed.count)" }
                    break reading
                case .failure(let error):
                    outcomes.append(byte: 3)
                    outcomes.append(text: error.text)
                    return nil
                }
            }
        }
        return nil
    }

    private func checkRoundTrip(_ outcome: ByteView) -> String? {
        let start = encoded.count
        CommandWriter(encoded).command(arguments)
        var parser = RequestParser()
        let copy = Arguments()
        let written = encoded.view.dropFirst(start)
        guard parser.next(in: written, arguments: copy) == .command(consumed: written.count), copy.count == arguments.count else {
            return "a re-encoded command does not parse"
        }
        for index in 0..<copy.count where !copy[index].equals(arguments[index]) {
            return "argument \(index) changed in a round trip"
        }
        return nil
    }

    private func checkReplies(_ random: inout RandomGenerator) -> FuzzVerdict {
        var limits = ReplyLimits()
        if random.chance(1, in: 2) {
            limits.depthMax = 3
            limits.bulkBytesMax = 50
            limits.lineBytesMax = 30
            limits.elementsMax = 3
        }
        var (replies, error, ends) = read(limits, chunkSize: { input.count })
        let chunkSizeMax = 1 + random.index(below: random.chance(1, in: 4) ? 1 : max(1, input.count))
        let (splitReplies, splitError, splitEnds) = read(limits, chunkSize: { 1 + random.index(below: chunkSizeMax) })
        // Compare as text, because NaN is not equal to itself.
        if "\(replies)" != "\(splitReplies)" || error != splitError || ends != splitEnds {
            return failed("parsing a reply depends on how the input is split")
        }
        if error != nil { return .passed }
        var scanner = ReplyScanner()
        var rest = input.view
        while case .reply(let consumed, let isError) = scanner.next(in: rest) {
            if replies.isEmpty { return failed("the scanner finds a reply where the parser finds none") }
            let reply = replies.removeFirst()
            if case .attributed = reply {
            } else if reply.isError != isError {
                return failed("the scanner and the parser disagree on whether a reply is an error")
            }
            rest = rest.dropFirst(consumed)
            if input.count - rest.count != ends.removeFirst() {
                return failed("the scanner and the parser disagree on where a reply ends")
            }
        }
        return replies.isEmpty ? .passed : failed("the scanner misses a reply")
    }

    /// The replies, the error that ended them, and the end offset of each.
    private func read(_ limits: ReplyLimits, chunkSize: () -> Int) -> ([Reply], ReplyError?, [Int]) {
        var parser = ReplyParser(limits: limits)
        var replies: [Reply] = []
        var ends: [Int] = []
        feed.removeAll()
        var offset = 0
        while offset < input.count {
            let size = min(input.count - offset, max(1, chunkSize()))
            feed.append(input.view.slice(offset, size))
            offset += size
            reading: while true {
                switch parser.next(in: feed.view) {
                case .reply(let reply, let consumed):
                    feed.consume(consumed)
                    replies.append(reply)
                    ends.append(offset - feed.count)
                case .incomplete(let consumed, _):
                    feed.consume(consumed)
                    break reading
                case .failure(let error): return (replies, error, ends)
                }
            }
        }
        return (replies, nil, ends)
    }
}
