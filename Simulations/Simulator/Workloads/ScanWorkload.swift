import Base

/// The client that scans a collection while changing it.
final class ScanWorkload: Component {
    /// Nil in runs without a scanning client.
    private var scan: ScanChecker?

    /// Its database, which no other client uses.
    static let scannedDatabase = 3

    func addClients() {
        guard options.scans else { return }
        var random = RandomGenerator(seed: options.seed ^ Self.scanSeed)
        // This run may continue an earlier run with the same seed. The log's time keeps their key names distinct.
        let name = "scan\(options.seed)" + (startingPoint.map { "@\($0.wall.microseconds)" } ?? "")
        // In a sharded cluster each key takes a command of its own.
        let (places, sizes): ([ScanChecker.Place], [Int]) =
            options.isSharded ? ([.keys], [8, 40, 100]) : (ScanChecker.Place.allCases, [8, 100, 400, 1000])
        scan = ScanChecker(place: random.choice(of: places), name: name, sizeMax: random.choice(of: sizes))
        world.addClient(.scanner, waitsForever: random.chance(1, in: 2))
    }

    private static let scanSeed: UInt64 = 0x7363_616E

    /// Sends a few changes, with one scan call among them.
    func sendScan(_ client: Client, _ send: ([[UInt8]], Client.Expectation) -> Void) {
        guard var checker = scan else { return }
        let changes = client.random.index(below: 3)
        let page = client.random.index(below: changes + 1)
        for turn in 0...changes {
            if turn == page {
                checker.asking(at: time)
                send(checker.words(count: client.random.choice(of: [1, 10, 50])), .scanPage(sentAt: time))
            }
            if turn == changes { break }
            let (adds, numbers) = checker.drawChange(&client.random)
            if numbers.isEmpty { continue }
            if adds {
                checker.adding(numbers)
                send(checker.words(adding: numbers), .scanAdded(numbers))
            } else {
                checker.removing(numbers, at: time)
                send(checker.words(removing: numbers), .scanRemoved(numbers))
            }
        }
        scan = checker
    }

    /// Handles a reply that is not a refusal.
    func takeScan(_ expectation: Client.Expectation, _ reply: Reply) throws(Violation) {
        switch expectation {
        case .scanPage(let sentAt): try takePage(reply, sentAt: sentAt)
        case .scanAdded(let numbers):
            try requireSuccess(reply)
            scan?.added(numbers, at: time)
        case .scanRemoved(let numbers):
            try requireSuccess(reply)
            scan?.removed(numbers, at: time)
        default: unreachable("the scanning client expects only scan replies")
        }
    }

    private func requireSuccess(_ reply: Reply) throws(Violation) {
        if case .error = reply { throw Violation(.reply, "a write to the scanned collection is answered with \(reply)") }
    }

    private func takePage(_ reply: Reply, sentAt: Instant) throws(Violation) {
        var seen = reply
        if options.planted == .hideScanned, case .array(let parts) = reply, parts.count == 2, case .array(var found) = parts[1],
            found.count > 1, world.triggersPlantedBug()
        {
            found.removeFirst(scan?.place == .hash || scan?.place == .sortedSet ? 2 : 1)
            seen = .array([parts[0], .array(found)])
        }
        try scan?.take(seen, sentAt: sentAt, at: time)
        world.statistics.scans = scan?.completed ?? 0
    }
}
