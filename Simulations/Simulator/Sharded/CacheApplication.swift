import Base

/// Clients with CLIENT TRACKING that cache counters of all shards (docs/internals/cross-shard-waits.md). A client reads only the keys
/// that it has not cached, so a missed invalidation leaves a stale value. When the cluster is idle, all cached values must be current.
final class CacheApplication: Application {
    override class var name: String { "caches" }

    /// What one connection has cached.
    private final class Cache {
        let link: Link
        var speaksRESP3: Bool = false
        var isTracking: Bool = false
        var values: [String: Int64] = [:]

        init(_ link: Link) { self.link = link }
    }

    private static let script: String = "return redis.call('GET',KEYS[1])"

    private var readers: [Client] = []
    /// By client: the cache of its last connection.
    private var caches: [Int: Cache] = [:]
    /// A counter that changes rarely keeps a stale value for long.
    private var keys: [String] { (0..<4).flatMap { number in tags.map { "cached\(number)" + $0 } } }

    override func addClients() {
        readers = addClients(3)
        addClients(1)
    }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        guard readers.contains(where: { $0 === client }) else {
            return send(["INCR", client.random.choice(of: keys)], from: client, to: buffer) {
                [unowned self] reply throws(Violation) in
                if let reply, reply.wholeNumber == nil { throw unexpected(reply, to: "INCR") }
            }
        }
        let cache: Cache = caches[client.index].flatMap { $0.link === link ? $0 : nil } ?? Cache(link)
        caches[client.index] = cache
        if !cache.speaksRESP3 {
            return send(["HELLO", "3"], from: client, to: buffer) { cache.speaksRESP3 = $0?.isError == false }
        }
        if !cache.isTracking {
            let mode: [String] = client === readers[0] ? ["BCAST", "PREFIX", "cached"] : []
            return send(["CLIENT", "TRACKING", "ON"] + mode, from: client, to: buffer) { cache.isTracking = $0 == .ok }
        }
        var wanted: [String] = keys.filter { cache.values[$0] == nil }
        client.random.permute(&wanted)
        if wanted.isEmpty { return client.send("PING", .any, to: buffer) }
        read(Array(wanted.prefix(3)), into: cache, client, to: buffer)
    }

    private func read(_ wanted: [String], into cache: Cache, _ client: Client, to buffer: ByteBuffer) {
        func store(_ names: [String]) -> (Reply?) throws(Violation) -> Void {
            { [unowned self] reply throws(Violation) in
                guard let reply else { return }
                for (key, value) in zip(names, reply.elements ?? [reply]) {
                    guard let number = value == .null ? 0 : value.wholeNumber else { throw unexpected(reply, to: "a read") }
                    cache.values[key] = number
                }
            }
        }
        switch client.random.index(below: 6) {
        case 0: send(["MGET"] + wanted, from: client, to: buffer, store(wanted))
        case 1: sendTransaction(wanted.map { ["GET", $0] }, from: client, to: buffer, store(wanted))
        case 2: send(["EVAL", Self.script, "1", wanted[0]], from: client, to: buffer, store([wanted[0]]))
        default: for key in wanted { send(["GET", key], from: client, to: buffer, store([key])) }
        }
    }

    override func takePush(_ reply: Reply, _ client: Client) throws(Violation) -> Bool {
        guard let parts = reply.elements, parts.count == 2, parts[0].text == "invalidate" else { return false }
        note("client \(client.index) gets \(reply)")
        for key in parts[1].texts ?? keys { caches[client.index]?.values[key] = nil }
        return true
    }

    override var missing: String? {
        for client in readers {
            guard let cache = caches[client.index], !cache.link.ends[0].isGone else { continue }
            for key in keys {
                guard let cached = cache.values[key] else { continue }
                let current: Int64 = world.reader(of: key, in: world.finalStates).ask("GET \(key)", in: 0).wholeNumber ?? 0
                if cached != current {
                    return "connection \(cache.link.number) has cached \(cached) for \(key), which is \(current)"
                }
            }
        }
        return nil
    }
}
