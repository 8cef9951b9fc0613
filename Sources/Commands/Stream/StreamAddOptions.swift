import Base
import Database
import RESP
import Structures

/// The options of XADD and XTRIM.
struct StreamAddOptions {
    /// The ID argument of XADD.
    enum RequestedID: Equatable {
        /// `*`
        case automatic
        /// `milliseconds-*`
        case inMillisecond(UInt64)
        case given(StreamID)
    }

    var id = RequestedID.automatic
    var makesNoStream = false
    /// The MAXLEN or MINID threshold; nil if nothing is trimmed.
    var goal: StreamTree.TrimGoal?
    /// Whether `~` was given, so that only whole stream nodes are trimmed.
    var isApproximate = false
    /// The maximum number of entries to trim; 0 for no limit.
    var limit = 0
    /// The index of the first argument after the options, which for XADD is the ID.
    var end = 0

    /// The index of the producer after IDMP or IDMPAUTO.
    private(set) var producer: Int?
    /// IDMPAUTO: the fields and values give the idempotent id, which otherwise follows the producer.
    private(set) var derivesName: Bool = false

    private var hasLimit = false
    /// How trimming treats consumer groups; nil means KEEPREF.
    private var policy: StreamReferencePolicy?

    /// Parses the arguments from argument 2 on. Returns nil after replying with an error.
    static func parse(_ execution: Execution, adds: Bool) -> StreamAddOptions? {
        let arguments = execution.arguments
        var options = StreamAddOptions()
        var index = 2
        while index < arguments.count {
            let word = arguments[index]
            let more = arguments.count - 1 - index
            if adds && word.count == 1 && word[0] == UInt8(ascii: "*") { break }
            if more > 0 && word.equalsIgnoringCase("maxlen") || more > 0 && word.equalsIgnoringCase("minid") {
                guard options.parseGoal(execution, &index, more: more) else { return nil }
            } else if more > 0 && word.equalsIgnoringCase("limit") {
                guard let limit = execution.streamInteger(index + 1) else { return nil }
                if limit < 0 {
                    execution.reply.error("ERR The LIMIT argument must be >= 0.")
                    return nil
                }
                options.limit = Int(limit)
                options.hasLimit = true
                index += 1
            } else if adds && word.equalsIgnoringCase("nomkstream") {
                options.makesNoStream = true
            } else if options.policy == nil, let policy = StreamReferencePolicy(word),
                execution.clusterVersion >= .optionsOfRedis8
            {
                options.policy = policy
            } else if adds && (more > 1 && word.equalsIgnoringCase("idmp") || more > 0 && word.equalsIgnoringCase("idmpauto"))
                && execution.clusterVersion >= .streamsOfRedis88
            {
                guard options.parseProducer(execution, &index) else { return nil }
            } else if adds {
                guard let parsed = StreamID.parse(word, allowsStar: true) else {
                    execution.invalidStreamID()
                    return nil
                }
                // The source of a live import replicates the ID that it has generated.
                if options.producer != nil && (parsed.lacksSequence || !execution.isImporting) {
                    execution.reply.error("ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs")
                    return nil
                }
                options.id = parsed.lacksSequence ? .inMillisecond(parsed.id.milliseconds) : .given(parsed.id)
                break
            } else {
                execution.syntaxError()
                return nil
            }
            index += 1
        }
        options.end = index
        return options.isConsistent(execution, adds: adds) ? options : nil
    }

    /// Trims a stream according to the options, and returns the number of removed entries.
    @inline(__always)
    func trim(_ stream: StreamValue, _ execution: Execution) -> Int {
        guard let goal else { return 0 }
        execution.willTrim(stream, if: stream.entries.mayTrim(goal, isApproximate: isApproximate && policy ?? .keep == .keep))
        guard let policy, policy != .keep else { return stream.trim(goal, isApproximate: isApproximate, limit: limit) }
        return trimEach(stream, goal, policy, execution)
    }

    /// Trims entry by entry, for DELREF and ACKED. Here `~` only enables the limit.
    @inline(never)
    private func trimEach(
        _ stream: StreamValue, _ goal: StreamTree.TrimGoal, _ policy: StreamReferencePolicy, _ execution: Execution
    ) -> Int {
        if case .count(let kept) = goal, stream.count <= kept { return 0 }
        var references: StreamReferences = StreamReferences(policy, in: stream, execution)
        return stream.trim(goal, through: references.lastDeletable, limit: limit) { references.release($0, execution) }
    }

    /// Parses `MAXLEN [=|~] count` or `MINID [=|~] id`, and leaves `index` at its last argument. Returns false after replying
    /// with an error.
    private mutating func parseGoal(_ execution: Execution, _ index: inout Int, more: Int) -> Bool {
        let arguments = execution.arguments
        if goal != nil {
            execution.reply.error("ERR syntax error, MAXLEN and MINID options at the same time are not compatible")
            return false
        }
        let isCount = arguments[index].equalsIgnoringCase("maxlen")
        let sign = arguments[index + 1]
        if more >= 2 && sign.count == 1 && (sign[0] == UInt8(ascii: "~") || sign[0] == UInt8(ascii: "=")) {
            isApproximate = sign[0] == UInt8(ascii: "~")
            index += 1
        }
        index += 1
        if !isCount {
            guard let id = execution.streamID(index) else { return false }
            goal = .from(id)
            return true
        }
        guard let count = execution.streamInteger(index) else { return false }
        if count < 0 {
            execution.reply.error("ERR The MAXLEN argument must be >= 0.")
            return false
        }
        goal = .count(Int(count))
        return true
    }

    /// Parses `IDMP producer id` or `IDMPAUTO producer`, and leaves `index` at its last argument. Returns false after replying with
    /// an error.
    @inline(never)
    private mutating func parseProducer(_ execution: Execution, _ index: inout Int) -> Bool {
        let (arguments, reply): (Arguments.Views, ReplyWriter) = (execution.arguments, execution.reply)
        if producer != nil {
            reply.error("ERR syntax error, IDMP/IDMPAUTO specified multiple times")
            return false
        }
        let first: Int = index + 1
        producer = first
        derivesName = arguments[index].equalsIgnoringCase("idmpauto")
        index += derivesName ? 1 : 2
        if arguments[first].isEmpty {
            reply.error(text: "ERR syntax error, \(derivesName ? "IDMPAUTO" : "IDMP") requires a non-empty producer ID")
        } else if arguments[index].isEmpty {
            reply.error("ERR syntax error, IDMP requires a non-empty idempotent ID")
        } else {
            return StreamCommands.admitsNames(first...index, execution)
        }
        return false
    }

    /// Checks that the options are compatible, and sets the default limit. Returns false after replying with an error.
    private mutating func isConsistent(_ execution: Execution, adds: Bool) -> Bool {
        if limit > 0 && goal == nil {
            execution.reply.error("ERR syntax error, LIMIT cannot be used without specifying a trimming strategy")
            return false
        }
        if !adds && goal == nil {
            execution.reply.error("ERR syntax error, XTRIM must be called with a trimming strategy")
            return false
        }
        if hasLimit && !isApproximate {
            execution.reply.error("ERR syntax error, LIMIT cannot be used without the special ~ option")
            return false
        }
        if !hasLimit && isApproximate {
            let entries = execution.limits.streamNodeEntries
            limit = entries <= 0 ? 10_000 : min(100 * entries, 1_000_000)
        }
        return true
    }
}
