import Base
import Database

/// A connection's unanswered requests, in the order of their replies.
///
/// A request enters with `append` or `beginWait`, may `advance` from stage to stage, and leaves through `Responder.complete`. A
/// command that is answered on arrival never enters; its reply waits here if others precede it.
///
/// A request joins only others of its own stage and shard. One shard keeps those in order, so their replies arrive in order too.
/// Consecutive requests of one stage are one element, and a pipeline of plain commands needs no allocation.
final class RequestQueue {
    enum Stage: UInt8 {
        /// It is in the log of `shard`, or on its way there.
        case logged
        /// It waits for this node's read index.
        case read
        /// The leader of `shard` serves it without its log.
        case forwardedRead
        /// `Resender` routes it again, usually because a shard has sent it back.
        case unrouted
        /// It waits for what `wait` names. Only the first request can.
        case waiting
    }

    /// The waiting command, which is recorded when it is answered.
    struct Call {
        let commandIndex: Int
        let words: [[UInt8]]
        let takenAt: Instant
    }

    private struct Run {
        var stage: Stage
        var count: Int
    }

    /// The queue is `earlier` followed by `last`. Usually `last` has all requests.
    private var earlier: [Run] = []
    private var last: Run = Run(stage: .logged, count: 0)
    private(set) var count: Int = 0
    /// How many requests have left. This is also the *position* of the first one.
    private(set) var answeredCount: UInt64 = 0
    /// The shard to which a request was sent last.
    private(set) var shard: ShardID = .first
    private(set) var wait: Wait?
    private(set) var call: Call?
    /// One for each request in the stage `unrouted`, in the same order.
    private var unrouted: [StoredRequest] = []
    /// The object is kept for reuse.
    private var replies: QueuedReplies?
    private(set) var replyBytes: Int = 0
    /// No command is dispatched until the queue is empty.
    private(set) var isHeld: Bool = false
    /// While only blocking commands hold the queue: the proposal number of the last one, which another may follow.
    private(set) var lastPop: UInt64?
    /// A request has come back since the queue was last empty. The read index of the reads after it is too old.
    private(set) var hasBounced: Bool = false

    // MARK: contents

    @inline(__always) var isEmpty: Bool { count == 0 }
    /// The position of the next request.
    var nextPosition: UInt64 { answeredCount + UInt64(count) }
    @inline(__always) var firstStage: Stage? { isEmpty ? nil : last.count == count ? last.stage : earlier[0].stage }
    var firstUnrouted: StoredRequest? { unrouted.first }

    /// Whether no request has another stage.
    @inline(__always) func hasOnly(_ stage: Stage) -> Bool { isEmpty || last.stage == stage && last.count == count }

    func count(_ stage: Stage) -> Int {
        earlier.reduce(last.stage == stage ? last.count : 0) { $1.stage == stage ? $0 + $1.count : $0 }
    }

    /// How many requests precede the first one in a stage. All precede a new one, whose stage is nil.
    func count(before stage: Stage?) -> Int {
        stage == nil ? count : earlier.prefix { $0.stage != stage }.reduce(0) { $0 + $1.count }
    }

    /// The shard that owes the connection a reply, if one does.
    var currentShard: ShardID? { count(.logged) + count(.forwardedRead) > 0 || wait?.isInShard == true ? shard : nil }

    /// Whether a request is on its way to being executed. Reads of this node's state don't count.
    var awaitsExecution: Bool { wait?.isExecuting ?? !hasOnly(.read) }

    // MARK: entering

    /// Makes later commands wait for the requests so far and the next one, whose outcome may change their meaning.
    func hold() {
        isHeld = true
        lastPop = nil
    }

    /// The same, except for further blocking commands (`BlockedClients.mayFollowPop`).
    func hold(behindPop number: UInt64) {
        isHeld = true
        lastPop = number
    }

    /// Returns whether the next command may be dispatched.
    @inline(__always)
    func admitsNext() -> Bool {
        if !isHeld { return true }
        if !isEmpty { return false }
        isHeld = false
        lastPop = nil
        hasBounced = false
        return true
    }

    @inline(__always)
    func append(_ stage: Stage, in target: ShardID) {
        // Comparing two `ShardID`s would be a generic call into another module.
        check(
            isEmpty || hasOnly(stage) && shard.rawValue == target.rawValue,
            "a request follows only those of its own stage and shard")
        last = Run(stage: stage, count: count + 1)
        count += 1
        shard = target
    }

    /// Adds a request that a shard has sent back before it entered the queue.
    func append(bounced request: StoredRequest) {
        append(.unrouted, in: shard)
        unrouted.append(request)
        hasBounced = true
        hold()
    }

    /// Keeps the reply to a command that was answered on arrival, until the requests before it have left.
    func append(reply: ByteView, _ account: MemoryAccount) {
        check(!isEmpty, "a queued reply follows a request")
        let queue: QueuedReplies = replies ?? QueuedReplies(account)
        queue.append(reply, at: nextPosition)
        replies = queue
        replyBytes = queue.byteCount
    }

    func dropReplies() {
        replies = nil
        replyBytes = 0
    }

    // MARK: changing stages

    /// Notes that the first requests of one stage have been sent to a shard. A new request has no stage yet.
    @inline(__always)
    func advance(from old: Stage?, to new: Stage, in target: ShardID, count moved: Int = 1) {
        guard let old else { return append(new, in: target) }
        replaceFirst(moved, of: old, with: new)
        shard = target
    }

    /// Makes the first request of a stage wait, or a new one. A request that already waits gets the new reason.
    func beginWait(for reason: Wait, after old: Stage? = nil) {
        if wait == nil {
            check(old != nil || isEmpty, "a new request waits only in an empty queue")
            advance(from: old, to: .waiting, in: shard)
        }
        wait = reason
        hold()
    }

    func remember(_ waiting: Call) {
        check(wait != nil, "only a waiting command is remembered")
        call = waiting
    }

    /// Takes the first request of a stage back, to be routed again.
    func takeBack(_ request: StoredRequest, from old: Stage) {
        let place: Int = earlier.prefix { $0.stage != old }.reduce(0) { $1.stage == .unrouted ? $0 + $1.count : $0 }
        unrouted.insert(request, at: place)
        replaceFirst(1, of: old, with: .unrouted)
        hasBounced = true
        hold()
    }

    // MARK: leaving

    /// Removes an answered request, and moves the replies that have waited for it to `output`. Only `Responder` calls it.
    @inline(__always)
    func removeFirst(_ stage: Stage, releasingRepliesTo output: ByteBuffer) {
        if stage != .waiting && stage != .unrouted && !isEmpty && hasOnly(stage) {
            last.count -= 1
        } else {
            replaceFirst(1, of: stage, with: nil)
        }
        count -= 1
        answeredCount &+= 1
        if replyBytes > 0 { releaseReplies(to: output) }
    }

    private func releaseReplies(to output: ByteBuffer) {
        replies?.release(through: answeredCount, to: output)
        replyBytes = replies?.byteCount ?? 0
    }

    @inline(never)
    private func replaceFirst(_ moved: Int, of old: Stage, with new: Stage?) {
        if old == .unrouted { unrouted.removeFirst(moved) }
        if old == .waiting {
            wait = nil
            call = nil
        }
        if hasOnly(old) && count == moved {
            last = Run(stage: new ?? old, count: new == nil ? 0 : moved)
            return
        }
        var runs: [Run] = exchange(&earlier, with: []) + [last]
        guard let index = runs.firstIndex(where: { $0.stage == old }), runs[index].count >= moved else {
            unreachable("a request leaves only the stage that it is in")
        }
        runs[index].count -= moved
        if let new { runs.insert(Run(stage: new, count: moved), at: index) }
        last.count = 0
        for run in runs where run.count > 0 {
            let joins: Bool = run.stage == last.stage || last.count == 0
            if !joins { earlier.append(last) }
            last = Run(stage: run.stage, count: joins ? last.count + run.count : run.count)
        }
    }
}
