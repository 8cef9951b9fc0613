import Base
import Database
import Node

/// Clients with a client-side cache (CLIENT TRACKING). They also write the keys that they cache.
final class CachingWorkload: Component {
    private static let keyCount = 5

    private func cachedKey(_ number: Int) -> String { "\(world.uniqueName("kept")).\(number)" }

    func addClients() {
        if options.cachingClientCount == 0 { return }
        for index in 0..<options.cachingClientCount { world.addClient(.caching, waitsForever: index % 2 == 0) }
        for _ in 0..<options.readOnlyCachingClientCount { world.addClient(.caching, waitsForever: true).onlyReads = true }
    }

    // MARK: sending

    /// Enables tracking at the start of each connection, which uses RESP3.
    func sendTracking(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        let mode = client.random.choice(of: ClientCache.Mode.allCases)
        client.cache = ClientCache(mode: mode)
        send("CLIENT TRACKING ON\(mode.rawValue)" + (mode == .broadcasts ? world.uniqueName("kept") : ""), .setup)
    }

    func sendCaching(_ client: Client, _ send: (String, Client.Expectation) -> Void) {
        for _ in 0..<1 + client.random.index(below: 4) {
            let number = client.random.index(below: Self.keyCount)
            let key = cachedKey(number)
            switch client.onlyReads ? .max : client.random.index(below: 12) {
            case 0...1: send("INCR \(key)", .caching(.incremented(number)))
            case 2: send("DEL \(key)", .caching(.removed(number)))
            case 3: send("PEXPIRE \(key) \(1 + client.random.index(below: 60))", .caching(.limited))
            default:
                // Usually skip the read if the value is cached.
                if client.cache.values[number] != nil && !client.random.chance(1, in: 6) { continue }
                if client.cache.mode == .optIn { send("CLIENT CACHING YES", .setup) }
                send("GET \(key)", .caching(.read(number)))
            }
        }
        let token = client.nextToken()
        send("ECHO \(token)", .echo(Array(token.utf8)))
    }

    // MARK: replies

    func takeCaching(_ step: CachingStep, _ reply: Reply, _ client: Client) throws(Violation) {
        note("client \(client.index) caches (\(client.cache.mode)): \(step) → \(reply)")
        if world.isRefusal(reply) { return }
        if reply.isError { throw Violation(.reply, "a caching client is answered with \(reply)") }
        switch step {
        case .read(let number):
            // A change must be invalidated before a read shows it. There are two exceptions: broadcasts follow the whole batch of
            // changes, and the invalidation of an expired key follows the entry that advances the time.
            if let cached = client.cache.values[number], cached != reply, reply != .null, client.cache.mode != .broadcasts {
                throw Violation(
                    .caching,
                    "client \(client.index) cached \(cached) for \(cachedKey(number)) and got no invalidation, but reads \(reply)"
                )
            }
            client.cache.values[number] = reply
        case .incremented(let number): noteOwnChange(number, reply.wholeNumber.map { .text("\($0)") } ?? .null, client)
        case .removed(let number): noteOwnChange(number, .null, client)
        case .limited: break
        }
    }

    private func noteOwnChange(_ number: Int, _ value: Reply, _ client: Client) {
        if client.cache.mode == .noLoop && client.cache.values[number] != nil { client.cache.values[number] = value }
    }

    /// Handles an invalidation message. Returns false if `reply` is an ordinary reply.
    func takeInvalidation(_ reply: Reply, _ client: Client) -> Bool {
        guard case .array(let parts) = reply, parts.count == 2, parts[0] == .text("invalidate") else { return false }
        if options.planted == .loseInvalidation && world.triggersPlantedBug() { return true }
        note("client \(client.index) receives \(reply)")
        world.statistics.invalidations += 1
        guard case .array(let names) = parts[1] else {
            client.cache.values.removeAll()
            return true
        }
        for number in 0..<Self.keyCount where names.contains(.text(cachedKey(number))) { client.cache.values[number] = nil }
        return true
    }

    // MARK: final checks

    /// Whether every cached value is current.
    var cachesAreCurrent: Bool {
        guard options.cachingClientCount > 0, let node = machines.compactMap(\.node).first else { return true }
        let reader = StateReader(node.machine)
        for number in 0..<Self.keyCount {
            let present = reader.ask("GET \(cachedKey(number))", in: World.sharedDatabase)
            for client in clients {
                guard let cached = client.cache.values[number], cached != present else { continue }
                world.unsettledReason =
                    "client \(client.index) caches \(cached) for \(cachedKey(number)), which is \(present), and got no invalidation"
                return false
            }
        }
        return true
    }
}
