import Base
import Database
import Node

/// Keepers are clients with a client-side cache (CLIENT TRACKING). They also write the keys that they cache.
final class CachingWorkload: Component {
    private static let keptKeys = 5

    private func keptKey(_ number: Int) -> String { "\(world.ownName("kept")).\(number)" }

    func buildKeepers() {
        if options.keeperCount == 0 { return }
        for index in 0..<options.keeperCount { world.addClient(.keeper, isPatient: index % 2 == 0) }
        for _ in 0..<options.readingKeeperCount { world.addClient(.keeper, isPatient: true).onlyReads = true }
    }

    // MARK: sending

    /// Enables tracking at the start of each connection, which uses RESP3.
    func sendTracking(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let mode = client.random.choice(of: KeptValues.Mode.allCases)
        client.kept = KeptValues(mode: mode)
        send("CLIENT TRACKING ON\(mode.rawValue)" + (mode == .broadcasts ? world.ownName("kept") : ""), .setup)
    }

    func sendKept(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        for _ in 0..<1 + client.random.index(below: 4) {
            let number = client.random.index(below: Self.keptKeys)
            let key = keptKey(number)
            switch client.onlyReads ? .max : client.random.index(below: 12) {
            case 0...1: send("INCR \(key)", .kept(.incremented(number)))
            case 2: send("DEL \(key)", .kept(.removed(number)))
            case 3: send("PEXPIRE \(key) \(1 + client.random.index(below: 60))", .kept(.limited))
            default:
                // Usually skip the read if the value is cached.
                if client.kept.values[number] != nil && !client.random.chance(1, in: 6) { continue }
                if client.kept.mode == .optIn { send("CLIENT CACHING YES", .setup) }
                send("GET \(key)", .kept(.read(number)))
            }
        }
        let token = client.nextToken()
        send("ECHO \(token)", .echo(Array(token.utf8)))
    }

    // MARK: replies

    func takeKept(_ step: KeptStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index) keeps (\(client.kept.mode)): \(step) → \(reply)")
        if world.isRefusal(reply) { return }
        if reply.isError { throw Violation(.reply, "a client that keeps what it reads is answered with \(reply)") }
        switch step {
        case .read(let number):
            // A change must be invalidated before a read shows it. There are two exceptions: broadcasts follow the whole batch of
            // changes, and the invalidation of an expired key follows the entry that advances the time.
            if let kept = client.kept.values[number], kept != reply, reply != .null, client.kept.mode != .broadcasts {
                throw Violation(
                    .caching,
                    "client \(client.index) kept \(kept) of \(keptKey(number)), was told of no change, and reads \(reply)")
            }
            client.kept.values[number] = reply
        case .incremented(let number): noteOwnChange(number, reply.wholeNumber.map { .text("\($0)") } ?? .null, client)
        case .removed(let number): noteOwnChange(number, .null, client)
        case .limited: break
        }
    }

    private func noteOwnChange(_ number: Int, _ value: Reply, _ client: Client) {
        if client.kept.mode == .noLoop && client.kept.values[number] != nil { client.kept.values[number] = value }
    }

    /// Handles an invalidation message. Returns false if `reply` is an ordinary reply.
    func takeInvalidation(_ reply: Reply, _ client: Client) -> Bool {
        guard case .array(let parts) = reply, parts.count == 2, parts[0] == .text("invalidate") else { return false }
        if options.planted == .loseInvalidation && world.sabotageNow() { return true }
        note("client \(client.index) is told \(reply)")
        world.statistics.invalidations += 1
        guard case .array(let names) = parts[1] else {
            client.kept.values.removeAll()
            return true
        }
        for number in 0..<Self.keptKeys where names.contains(.text(keptKey(number))) { client.kept.values[number] = nil }
        return true
    }

    // MARK: final checks

    /// Whether every cached value is current.
    var keptIsTrue: Bool {
        guard options.keeperCount > 0, let node = machines.compactMap(\.node).first else { return true }
        let reader = StateReader(node.machine)
        for number in 0..<Self.keptKeys {
            let present = reader.ask("GET \(keptKey(number))", in: World.sharedDatabase)
            for client in clients {
                guard let kept = client.kept.values[number], kept != present else { continue }
                world.unsettled =
                    "client \(client.index) keeps \(kept) of \(keptKey(number)), which is \(present), and is told of no change"
                return false
            }
        }
        return true
    }
}
