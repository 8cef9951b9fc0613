import Base
import Database
import RESP

/// The generic cell rate algorithm (GCRA). A key stores only its *theoretical arrival time*: when its bucket would be empty again
/// if its requests had arrived evenly, in nanoseconds of the log's time.
///
/// Sources: ITU-T I.371, annex A; the arguments and replies are those of the redis-cell module.
struct CellRate {
    /// The interval between requests at the sustained rate, in nanoseconds.
    let emissionInterval: Int128
    /// How far a key's theoretical arrival time may be ahead of now, in nanoseconds. This is the size of the bucket.
    let tolerance: Int128

    /// The result of a request.
    struct Outcome: Equatable {
        var isLimited: Bool
        /// The number of requests that would be allowed now.
        var remaining: Int64
        /// The time until the same request would be allowed; nil if it was allowed, or never will be.
        var retryAfter: Int128?
        /// The time until the bucket is empty.
        var resetAfter: Int128
        /// The new theoretical arrival time.
        var arrival: Int128
        /// Whether the key exceeded a full bucket, because it was used with other limits, and the excess was dropped.
        var wasClamped: Bool
    }

    /// - Parameters:
    ///   - burst: the number of requests allowed at once, in addition to the first.
    ///   - count: the number of requests per period, at least 1.
    ///   - seconds: the length of the period.
    init(burst: Int64, count: Int64, seconds: Int64) {
        check(burst >= 0 && count > 0 && seconds > 0, "a rate has a burst, a count and a period")
        emissionInterval = Int128(seconds) * 1_000_000_000 / Int128(count)
        let (product, overflow) = emissionInterval.multipliedReportingOverflow(by: Int128(burst) + 1)
        tolerance = overflow ? .max : product
    }

    /// Decides whether to allow a request of size `quantity` at `now`. `arrival` is the key's stored value.
    ///
    /// With a fixed rate, `arrival` is never more than `tolerance` ahead of `now`. If it is, the limits have changed, and the key
    /// counts as one full bucket under the new limits.
    func request(_ quantity: Int64, arrival: Int128?, now: Int128, clampsExcess: Bool = true) -> Outcome {
        let full = now + tolerance
        let wasClamped = clampsExcess && arrival.map { $0 > full } ?? false
        let known = wasClamped ? full : max(arrival ?? now, now)
        let increment = emissionInterval * Int128(quantity)
        let next = known + increment
        let wait = next - tolerance - now
        let isLimited = wait > 0
        let ahead = isLimited ? known - now : next - now
        let room = tolerance - ahead
        return Outcome(
            isLimited: isLimited, remaining: room > 0 ? Int64(clamping: room / emissionInterval) : 0,
            retryAfter: isLimited && increment <= tolerance ? wait : nil, resetAfter: ahead,
            arrival: isLimited ? known : next, wasClamped: wasClamped)
    }
}

enum ThrottleCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "cl.throttle", "key:k max-burst:i count-per-period:i period:i [quantity:i]",
            arity: -5, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .coracle, since: "0.1.0", complexity: "O(1)",
            summary: "Applies a rate limit to a request. Returns whether it is allowed and, if not, when to retry.",
            body: .write(throttle, reply: .short, work: .argumentsAndReply).polled(by: pollThrottle))
    ]

    /// The maximum `CellRate.tolerance`: about 36 years.
    private static let toleranceMax: Int128 = 1 << 60

    private static func throttle(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 6 { return execution.wrongArgumentCount() }
        guard let (rate, limit, quantity) = rate(execution) else { return }
        let key = arguments[1]
        var arrival: Int128?
        if let entry = execution.lookupWrite(key) {
            if !entry.isString { return execution.wrongType() }
            guard let number = entry.integer ?? parseInteger(entry.bytes) else { return execution.notInteger() }
            arrival = Int128(number)
        }
        let now = Int128(execution.now.microseconds) * 1000
        let outcome = rate.request(quantity, arrival: arrival, now: now, clampsExcess: !execution.isFirstReleaseEntry)
        // Store a clamped arrival time even if the request is refused, so that the bucket drains from now on.
        if outcome.wasClamped || !outcome.isLimited && quantity > 0 {
            guard let value = Int64(exactly: outcome.arrival) else { return execution.reply.error(tooFar) }
            // The key expires when its bucket is empty, because it is then equivalent to an absent key.
            execution.setInteger(key, value, expiryTime: .at((value + 999_999) / 1_000_000))
            execution.notify(.string, "set", key)
            execution.notify(.generic, "expire", key)
        }
        write(outcome, limit: limit, to: execution.reply)
    }

    /// A request that is refused, or whose quantity is 0.
    private static func pollThrottle(_ execution: Execution) -> Bool {
        guard execution.arguments.count <= 6, let (rate, limit, quantity) = rate(execution) else { return false }
        var arrival: Int128?
        switch execution.polled(execution.arguments[1]) {
        case .needsLog: return false
        case .absent: break
        case .value(let entry):
            guard entry.isString, let number = entry.integer ?? parseInteger(entry.bytes) else { return false }
            arrival = Int128(number)
        }
        let outcome = rate.request(quantity, arrival: arrival, now: Int128(execution.observedTime.microseconds) * 1000)
        if outcome.wasClamped || !outcome.isLimited && quantity > 0 { return false }
        write(outcome, limit: limit, to: execution.reply)
        return true
    }

    private static func write(_ outcome: CellRate.Outcome, limit: Int64, to reply: ReplyWriter) {
        reply.array(5)
        reply.integer(outcome.isLimited ? 1 : 0)
        reply.integer(limit)
        reply.integer(outcome.remaining)
        reply.integer(outcome.retryAfter.map { seconds($0) } ?? -1)
        reply.integer(seconds(outcome.resetAfter))
    }

    private static let tooFar: StaticString = "ERR max_burst and period reach too far into the future"

    /// Whole seconds, rounded up, so that a client never retries too early.
    private static func seconds(_ nanoseconds: Int128) -> Int64 { Int64(clamping: (nanoseconds + 999_999_999) / 1_000_000_000) }

    /// Parses the rate, the limit and the quantity. Returns nil after replying with an error.
    private static func rate(_ execution: Execution) -> (rate: CellRate, limit: Int64, quantity: Int64)? {
        let arguments = execution.arguments
        var numbers: [Int64] = []
        let names: [(StaticString, Int64)] = [
            ("ERR max_burst must be an integer, 0 or more", 0), ("ERR count_per_period must be an integer, 1 or more", 1),
            ("ERR period must be an integer number of seconds, 1 or more", 1), ("ERR quantity must be an integer, 0 or more", 0),
        ]
        for index in 2..<arguments.count {
            let (error, least) = names[index - 2]
            guard let number = parseInteger(arguments[index]), number >= least else {
                execution.reply.error(error)
                return nil
            }
            numbers.append(number)
        }
        let (limit, overflow) = numbers[0].addingReportingOverflow(1)
        let rate = CellRate(burst: numbers[0], count: numbers[1], seconds: numbers[2])
        if rate.emissionInterval == 0 {
            execution.reply.error("ERR count_per_period is more than one in a nanosecond")
            return nil
        }
        if overflow || rate.tolerance > toleranceMax {
            execution.reply.error(tooFar)
            return nil
        }
        return (rate, limit, numbers.count > 3 ? numbers[3] : 1)
    }
}
