import Base

/// What `RequestParser.next` found at the front of the input.
package enum ParseOutcome: Equatable, Sendable {
    /// A complete command; its arguments are in `arguments`. The caller drops `consumed` bytes when it is done with them.
    case command(consumed: Int)
    /// The command is incomplete. There is no need to call again until the input has `need` bytes.
    case incomplete(need: Int)
    /// Nothing to do (an empty line, `*0`): the caller drops `consumed` bytes.
    case empty(consumed: Int)
    /// The input is not a valid request. The caller sends the error and closes the connection.
    case failure(ProtocolError)
}

/// Parses commands from a client's input: arrays of bulk strings, and inline commands.
///
/// The parser works in place: the input is the connection's unconsumed bytes, contiguous and starting where the last command
/// ended. If a command is incomplete, the caller keeps the bytes, appends new input, and calls again. The parser saves its
/// progress for commands with many arguments. It parses short ones again, so that idle connections need no memory.
///
/// The outcome does not depend on how the input is split across reads. Use one parser per connection: copies would share the
/// saved progress.
package struct RequestParser {
    /// An incomplete command with fewer parsed arguments than this is parsed again from its start. That costs a few nanoseconds
    /// per argument, regardless of its size.
    static let argumentsKeptMin = 32

    /// The limits on the input. May change between two calls.
    package var limits: RequestLimits
    /// False while the client must still authenticate: the limits are tighter then.
    package var isAuthenticated = true

    /// The arguments parsed so far of an incomplete command with many arguments (the "kept" command).
    private var kept: Arguments?
    /// The total argument count of the kept command. 0 if no command is kept.
    private var keptExpected = 0
    /// The number of bytes of the kept command that are already parsed.
    private var keptPosition = 0
    /// Parsing cannot make progress until the input has this many bytes.
    private var need = 1
    /// The line that starts at `searchedLine` holds no line end before `searched`.
    private var searchedLine = -1
    private var searched = 0
    private var failure: ProtocolError?

    /// A parser at the start of a connection.
    package init(limits: RequestLimits = RequestLimits()) { self.limits = limits }

    /// Looks for a command at the front of `input`.
    ///
    /// - Parameters:
    ///   - input: all bytes from the start of the current command on.
    ///   - arguments: receives the command's arguments, as views of `input`; meaningless unless the outcome is a command.
    /// - Returns: the outcome. After a failure, every further call returns the same failure.
    package mutating func next(in input: ByteView, arguments: Arguments) -> ParseOutcome {
        if let failure { return .failure(failure) }
        if input.count < need { return .incomplete(need: need) }
        if need == 1, keptExpected == 0, let consumed = plainCommand(input, arguments) { return .command(consumed: consumed) }
        return anyCommand(input, arguments)
    }

    /// The usual case: a complete array with plain headers, within all limits. Returns its size, or nil for anything else.
    @inline(__always)
    private func plainCommand(_ input: ByteView, _ arguments: Arguments) -> Int? {
        var position: Int = 0
        guard isAuthenticated, input[0] == UInt8(ascii: "*") else { return nil }
        let count: Int = plainLength(input, &position)
        // Each argument takes at least six bytes, so the list never grows beyond what the input could fill.
        if count <= 0 || count > limits.argumentsMax || count > input.count / 6 { return nil }
        let (end, lengthMax): (Int, Int) = (min(input.count, limits.queryBufferMax), limits.bulkBytesMax)
        arguments.removeAll(over: input)
        let slots: UnsafeMutablePointer<Arguments.Slot> = arguments.extend(by: count)
        for index in 0..<count {
            let length: Int = position < end && input[position] == UInt8(ascii: "$") ? plainLength(input, &position) : -1
            if length < 0 || length > lengthMax || length &+ 2 > end &- position {
                arguments.state.pointee.count = index
                return nil
            }
            slots[index] = Arguments.Slot(offset: position, count: length)
            position &+= length &+ 2
        }
        return position
    }

    @inline(never)
    private mutating func anyCommand(_ input: ByteView, _ arguments: Arguments) -> ParseOutcome {
        let outcome: ParseOutcome
        if keptExpected > 0 || input[0] == UInt8(ascii: "*") {
            outcome = multibulk(input, arguments)
        } else {
            outcome = inline(input, arguments)
        }
        switch outcome {
        case .command(let consumed), .empty(let consumed):
            check(
                consumed > 0 && consumed <= input.count, "a parsed command consumes at least one byte, and no more than the input"
            )
            need = 1
            searchedLine = -1
        case .incomplete(let minimum):
            check(minimum > input.count, "an incomplete parse reports how many bytes it needs")
            need = minimum
        case .failure(let error):
            failure = error
            kept = nil
        }
        return outcome
    }

    // MARK: arrays of bulk strings

    private mutating func multibulk(_ input: ByteView, _ arguments: Arguments) -> ParseOutcome {
        var position = 0
        var expected = 0
        arguments.removeAll(over: input)
        if keptExpected > 0, let kept {
            position = keptPosition
            expected = keptExpected
            arguments.exchangeSlots(with: kept)
            keptExpected = 0
        } else {
            var length = plainLength(input, &position)
            if length < 0 {
                switch parseLengthLine(input, &position, tooLong: .multibulkCountTooBig) {
                case .incomplete(let need): return .incomplete(need: need)
                case .failure(let error): return .failure(error)
                case .none: return .failure(.invalidMultibulkLength)
                case .value(let value):
                    if value <= 0 { return .empty(consumed: position) }
                    length = Int(value)
                }
            }
            if length > limits.argumentsMax { return .failure(.invalidMultibulkLength) }
            if length > limits.unauthenticatedArgumentsMax && !isAuthenticated {
                return .failure(.unauthenticatedMultibulkLength)
            }
            if length == 0 { return .empty(consumed: position) }
            expected = length
        }
        while arguments.count < expected {
            let header = position
            switch bulk(input, &position, arguments) {
            case .next: continue
            case .incomplete(let need):
                keep(arguments, expected: expected, position: header)
                return .incomplete(need: need)
            case .failure(let error): return .failure(error)
            }
        }
        return .command(consumed: position)
    }

    private enum BulkOutcome {
        case next
        case incomplete(need: Int)
        case failure(ProtocolError)
    }

    /// Parses one bulk string: length, CRLF, bytes, CRLF. As in Redis, the closing CRLF is skipped without being checked.
    @inline(__always)
    private mutating func bulk(_ input: ByteView, _ position: inout Int, _ arguments: Arguments) -> BulkOutcome {
        if position == input.count { return .incomplete(need: position + 1) }
        let marker = input[position]
        var length = marker == UInt8(ascii: "$") ? plainLength(input, &position) : -1
        if length < 0 {
            switch parseLengthLine(input, &position, tooLong: .bulkCountTooBig) {
            case .incomplete(let need): return .incomplete(need: need)
            case .failure(let error): return .failure(error)
            case .none:
                return .failure(marker == UInt8(ascii: "$") ? .invalidBulkLength : .expectedBulk(got: marker))
            case .value(let value):
                if marker != UInt8(ascii: "$") { return .failure(.expectedBulk(got: marker)) }
                if value < 0 { return .failure(.invalidBulkLength) }
                length = Int(value)
            }
        }
        if length > limits.bulkBytesMax { return .failure(.invalidBulkLength) }
        if length > limits.unauthenticatedBulkBytesMax && !isAuthenticated { return .failure(.unauthenticatedBulkLength) }
        if position > limits.queryBufferMax - 2 - length { return .failure(.queryTooBig(bytesMax: limits.queryBufferMax)) }
        let end = position + length + 2
        if end > input.count { return .incomplete(need: end) }
        arguments.append(offset: position, count: length)
        position = end
        return .next
    }

    /// Saves the progress of a command that would be expensive to parse again.
    private mutating func keep(_ arguments: Arguments, expected: Int, position: Int) {
        if arguments.count < RequestParser.argumentsKeptMin { return }
        let store = kept ?? Arguments()
        kept = store
        store.removeAll(over: .empty)
        arguments.exchangeSlots(with: store)
        keptExpected = expected
        keptPosition = position
    }

    /// Fast path for a typical header: a marker, one to nine digits without a leading zero, and CRLF. Returns -1 for anything
    /// else, which `parseLengthLine` then handles.
    @inline(__always)
    private func plainLength(_ input: ByteView, _ position: inout Int) -> Int {
        if position > input.count &- 4 { return -1 }
        let header: ByteView = input.slice(position, 4)
        var value: Int = Int(header[1] &- 0x30)
        if value > 9 { return -1 }
        if header[2] == ASCII.carriageReturn {
            position &+= 4
            return value
        }
        if value == 0 { return -1 }
        var (cursor, byte): (Int, UInt8) = (position &+ 2, header[2])
        // The position of the last carriage return that is acceptable, and is followed by another byte.
        let last: Int = min(input.count &- 2, position &+ 10)
        repeat {
            if byte &- 0x30 > 9 || cursor >= last { return -1 }
            value = value &* 10 &+ Int(byte &- 0x30)
            cursor &+= 1
            byte = input[cursor]
        } while byte != ASCII.carriageReturn
        position = cursor &+ 2
        return value
    }

    private enum LengthOutcome {
        case value(Int64)
        /// The line is complete but does not hold a number.
        case none
        case incomplete(need: Int)
        case failure(ProtocolError)
    }

    /// Parses any header (a marker at `position`, an integer and CRLF) and moves `position` past it.
    @inline(never)
    private mutating func parseLengthLine(
        _ input: ByteView, _ position: inout Int, tooLong: ProtocolError
    ) -> LengthOutcome {
        switch findLineEnd(ASCII.carriageReturn, in: input, line: position) {
        case .missing: return .incomplete(need: input.count + 1)
        case .tooFar: return .failure(tooLong)
        case .at(let end):
            // The line feed must have arrived too. Like Redis, don't check its value.
            if end + 2 > input.count { return .incomplete(need: end + 2) }
            // The marker itself may be the line end: then there are no digits, and the caller refuses the marker.
            let digits = end == position ? ByteView.empty : input.slice(position + 1, end - position - 1)
            position = end + 2
            guard let value = parseInteger(digits) else { return .none }
            return .value(value)
        }
    }

    enum LineEndOutcome {
        case at(Int)
        case missing
        case tooFar
    }

    /// Looks for `byte` in the line that starts at `line`, within `inlineBytesMax` bytes, continuing where the last search of the
    /// same line stopped.
    mutating func findLineEnd(_ byte: UInt8, in input: ByteView, line: Int) -> LineEndOutcome {
        let from = searchedLine == line ? max(searched, line) : line
        let limit = min(input.count, line + limits.inlineBytesMax + 1)
        if from < limit, let found = input.slice(0, limit).firstIndex(of: byte, from: from) { return .at(found) }
        if input.count - line > limits.inlineBytesMax { return .tooFar }
        searchedLine = line
        searched = input.count
        return .missing
    }
}
