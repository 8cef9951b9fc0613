import Base

/// Checks the elements that producers push and consumers block on. Each must be delivered to one client or remain in its key.
///
/// An element counts as delivered once the whole reply has left the node for the client's socket. After that it is the client's
/// responsibility, as in Redis. It may be put back and redelivered only if the node's incarnation ends before the cluster has
/// recorded the delivery (docs/internals/blocking.md).
struct DeliveryChecker {
    /// The type of a key.
    enum Kind: CaseIterable, Sendable { case list, sortedSet, stream }

    /// A key that holds elements.
    struct Place: Sendable {
        let kind: Kind
        let key: String
    }

    /// One delivery of an element.
    struct Delivery {
        let link: Int
        let machine: Int
        let generation: UInt64
        let at: Instant
        /// The incarnation has ended since, and the cluster may not have recorded this delivery.
        var mayReturn = false
    }

    private struct Element {
        let kind: Kind
        let sentAt: Instant
        /// The push was acknowledged.
        var isAcknowledged = false
        /// The push was refused, or the element was popped in the same transaction.
        var mustNotAppear = false
        var deliveries: [Delivery] = []
    }

    let places: [Place]
    private let name: String
    private var elements: [Element] = []
    /// The elements delivered by incarnations that are still running.
    private var open: [Int] = []
    /// The first failed check. The simulator collects it after the turn.
    private(set) var violation: Violation?

    /// The number of successful pushes.
    private(set) var puts = 0
    /// Elements delivered to clients, and those redelivered after a node crash.
    private(set) var given = 0
    private(set) var redelivered = 0

    /// - Parameter name: a unique prefix for all keys and elements.
    init(name: String, places count: Int) {
        self.name = name
        places = (0..<count).map { index in
            let kind = index < 2 ? Kind.list : index % 2 == 0 ? .sortedSet : .stream
            return Place(kind: kind, key: "\(name).\(kind)\(index)")
        }
    }

    // MARK: pushes

    /// Allocates numbers for elements that are about to be pushed.
    mutating func beginPush(_ count: Int, _ kind: Kind, at time: Instant) -> [Int] {
        elements += (0..<count).map { _ in Element(kind: kind, sentAt: time) }
        return Array(elements.count - count..<elements.count)
    }

    mutating func put(_ numbers: [Int]) {
        puts += 1
        for number in numbers { elements[number].isAcknowledged = true }
    }

    /// Marks elements that were refused, or popped by the transaction that pushed them.
    mutating func without(_ numbers: [Int]) { for number in numbers { elements[number].mustNotAppear = true } }

    func word(_ number: Int) -> String { "\(name):\(number)" }

    /// The elements in a reply, at any depth.
    func elements(in reply: Reply) -> [Int] {
        switch reply {
        case .array(let parts): parts.flatMap { elements(in: $0) }
        case .bulk(let bytes): number(of: bytes).map { [$0] } ?? []
        default: []
        }
    }

    /// The index of the first key that a reply names.
    func place(in reply: Reply) -> Int? {
        switch reply {
        case .array(let parts): parts.first.flatMap { place(in: $0) }
        case .bulk(let bytes): places.firstIndex { Array($0.key.utf8) == bytes }
        default: nil
        }
    }

    private func number(of bytes: [UInt8]) -> Int? {
        let prefix = Array("\(name):".utf8)
        guard bytes.starts(with: prefix), let number = Int(String(decoding: bytes.dropFirst(prefix.count), as: UTF8.self)),
            elements.indices.contains(number)
        else { return nil }
        return number
    }

    // MARK: deliveries

    /// A reply with an element has left a node.
    mutating func deliver(_ number: Int, _ delivery: Delivery) {
        let element = elements[number]
        given += 1
        if element.mustNotAppear {
            fail(
                "element \(number), which must not appear, is delivered to connection \(delivery.link) at \(seconds(delivery.at))"
            )
        }
        if let before = element.deliveries.last {
            if before.mayReturn {
                redelivered += 1
            } else {
                fail(
                    "element \(number) was delivered to connection \(before.link) at \(seconds(before.at)), and is delivered to connection "
                        + "\(delivery.link) at \(seconds(delivery.at))")
            }
        }
        elements[number].deliveries.append(delivery)
        open.append(number)
    }

    /// A node's incarnation ends.
    ///
    /// - Parameter isOpen: whether the cluster may still put back what a connection was sent.
    mutating func incarnationEnds(machine: Int, generation: UInt64, _ isOpen: (Int) -> Bool) {
        var rest: [Int] = []
        for number in open {
            guard let last = elements[number].deliveries.last, last.machine == machine, last.generation == generation else {
                rest.append(number)
                continue
            }
            // A stream entry stays pending for its consumer and is not redelivered to another.
            if elements[number].kind != .stream {
                elements[number].deliveries[elements[number].deliveries.count - 1].mayReturn = isOpen(last.link)
            }
        }
        open = rest
    }

    mutating func fail(_ text: String) { if violation == nil { violation = Violation(.exactlyOnce, text) } }

    // MARK: final checks

    /// The final contents of the keys.
    struct Remains {
        /// How often each element occurs in a list or sorted set.
        var there: [Int: Int] = [:]
        /// The stream elements that were delivered, and those that are pending.
        var delivered: Set<Int> = []
        var pending: Set<Int> = []
        /// A node is permanently down, so some elements may never be put back.
        var isPartial = false

        mutating func add(_ numbers: [Int]) { for number in numbers { there[number, default: 0] += 1 } }

        /// Adds a stream, given its entries and the pending entries of its only group. No client sends XACK, so everything up to
        /// the last pending entry was delivered.
        mutating func add(_ entries: [Reply], pending: [Reply], _ elements: (Reply) -> [Int]) {
            func identifier(_ entry: Reply) -> Reply? { if case .array(let parts) = entry { parts.first } else { nil } }
            let identifiers = Set(pending.compactMap(identifier))
            var isDelivered = false
            for entry in entries.reversed() {
                let isPending = identifier(entry).map { identifiers.contains($0) } ?? false
                isDelivered = isDelivered || isPending
                if isDelivered { delivered.formUnion(elements(entry)) }
                if isPending { self.pending.formUnion(elements(entry)) }
            }
        }
    }

    /// Checks that every pushed element was either delivered or is still there, but not both.
    func verify(_ remains: Remains) throws(Violation) {
        if let violation { throw violation }
        for (number, element) in elements.enumerated() {
            let there = remains.there[number] ?? 0
            let text = "element \(number), sent at \(seconds(element.sentAt)),"
            if element.kind == .stream {
                if element.deliveries.isEmpty && remains.delivered.contains(number) && !remains.pending.contains(number) {
                    throw Violation(.exactlyOnce, "\(text) was never delivered and is not pending")
                }
                continue
            }
            if element.mustNotAppear && there > 0 {
                throw Violation(.exactlyOnce, "\(text) must not appear, but is in the final state")
            }
            let most = 1 + element.deliveries.count { $0.mayReturn }
            if element.deliveries.count + there > most {
                throw Violation(
                    .exactlyOnce,
                    "\(text) was delivered \(element.deliveries.count) times, and is in the final state \(there) times")
            }
            if element.isAcknowledged && !element.mustNotAppear && !remains.isPartial && element.deliveries.count + there == 0 {
                throw Violation(.exactlyOnce, "\(text) was pushed, but is neither delivered nor in the final state")
            }
        }
    }
}
