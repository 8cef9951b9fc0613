import Base

/// Chooses the few requests that `Workload` inspects. A request of a new sort is inspected at once, so that a quiet application is
/// found beside a busy one. All inspections are paid from a credit that grows with the requests and with time, which bounds their cost.
struct WorkloadSampler {
    /// A busy node inspects one request in this many. It is prime, so that a client's loop doesn't always show the same one.
    private static var price: Int { 257 }
    /// The credit that only requests of a new sort may use.
    private static var reserve: Int { 256 * price }
    private static var creditMax: Int { reserve + 32 * price }
    private static var creditPerSecond: Int { 16 * price }

    /// By signature: its upper half, and below it the requests since the last inspection. Empty until the first request.
    private var slots: [UInt64] = []
    private var credit: Int = WorkloadSampler.creditMax
    private var second: Int64 = 0
    private(set) var requests: Int = 0
    /// The sum of the weights so far. It is less than `requests`, by those that no inspection stands for yet.
    private(set) var weighed: Int = 0

    /// The number of requests that this one stands for if it is to be inspected; otherwise 0.
    ///
    /// - Parameter signature: equal for requests that probably use the same prefixes.
    @inline(__always)
    mutating func weight(of signature: UInt64, at time: WallTime) -> Int {
        if second != time.microseconds >> 20 || slots.isEmpty { refill(at: time) }
        let mixed: UInt64 = fold(signature ^ 0xA076_1D64_78BD_642F, 0x9E37_79B9_7F4A_7C15)
        let (place, mark): (Int, UInt64) = (Int(mixed & 255), mixed & ~0xFFFF_FFFF)
        let isNew: Bool = slots[place] & ~0xFFFF_FFFF != mark
        let waiting: UInt64 = isNew ? 1 : (slots[place] &+ 1) & 0xFFFF_FFFF
        requests &+= 1
        credit &+= 1
        if credit < WorkloadSampler.price &+ (isNew ? 0 : WorkloadSampler.reserve) {
            slots[place] = mark | waiting
            return 0
        }
        slots[place] = mark
        credit &-= WorkloadSampler.price
        weighed &+= Int(waiting)
        return Int(waiting)
    }

    @inline(never)
    private mutating func refill(at time: WallTime) {
        if slots.isEmpty { slots = Array(repeating: 0, count: 256) }
        second = time.microseconds >> 20
        credit = min(credit + WorkloadSampler.creditPerSecond, WorkloadSampler.creditMax)
    }

    /// The first eight bytes of a word, or fewer.
    @inline(__always)
    static func head(of word: ByteView) -> UInt64 {
        if word.count >= 8 { return word.integer(at: 0, as: UInt64.self) }
        if word.count >= 4 { return UInt64(word.integer(at: 0, as: UInt32.self)) }
        return word.isEmpty ? 0 : UInt64(word[0])
    }

    /// The `head` of a key up to its first digit or colon, after which ids usually follow.
    @inline(__always)
    static func stem(of key: ByteView) -> UInt64 {
        let head: UInt64 = head(of: key)
        // Letters have bit 6, and digits and most punctuation don't.
        let others: UInt64 = ~head & 0x4040_4040_4040_4000
        return head & ((others & (0 &- others)) >> 6 &- 1)
    }
}
