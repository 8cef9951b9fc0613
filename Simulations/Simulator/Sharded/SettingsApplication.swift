import Base
import Database

/// An administrator adds users, functions and scripts and changes a parameter. Right after each OK, clients on other nodes rely
/// on the change in a random shard.
final class SettingsApplication: Application {
    override class var name: String { "settings" }

    private enum Kind: CaseIterable { case user, function, script, parameter }
    private typealias Change = (kind: Kind, number: Int)

    /// Change n sets `maxmemory` to this plus n.
    private static let memoryBase: Int = 1 << 40

    private var administrator: Client?
    private var users: [Client] = []
    private var changeCount: Int = 0
    private var acknowledged: [Change] = []
    /// The changes that may be executed at any time, because their outcome is unknown.
    private var unanswered: Set<Int> = []

    /// A restored cluster only has to finish the changes that were under way.
    override func addClients() {
        if startingPoint != nil { return }
        administrator = addClients(1)[0]
        users = addClients(3)
    }

    override func pause(of client: Client) -> Nanoseconds { .milliseconds(client === administrator ? 150 : 400) }

    private func script(_ number: Int) -> String { "return \(number)" }

    override func sendBatch(_ client: Client, _ link: Link, to buffer: ByteBuffer) {
        if client === administrator { return change(from: client, to: buffer) }
        guard let newest = acknowledged.last else { return client.send("PING", .any, to: buffer) }
        for change in [newest, client.random.choice(of: acknowledged)] { use(change, from: client, link, to: buffer) }
    }

    private func change(from client: Client, to buffer: ByteBuffer) {
        changeCount += 1
        let (kind, number): Change = (client.random.choice(of: Kind.allCases), changeCount)
        let words: [String] =
            switch kind {
            case .user: ["ACL", "SETUSER", "user\(number)", "on", "nopass", "~*", "+@all"]
            case .function:
                [
                    "FUNCTION", "LOAD",
                    "#!lua name=library\(number)\nredis.register_function('f\(number)', function() \(script(number)) end)",
                ]
            case .script: ["SCRIPT", "LOAD", script(number)]
            case .parameter: ["CONFIG", "SET", "maxmemory", "\(Self.memoryBase + number)"]
            }
        unanswered.insert(number)
        send(words, from: client, to: buffer) { [unowned self] reply throws(Violation) in
            if reply?.isError("ERR the change is committed") == true && options.availabilityCheck != .failovers { return }
            unanswered.remove(number)
            guard let reply else { return }
            if reply.isError { throw unexpected(reply, to: words[0]) }
            acknowledged.append((kind, number))
            for user in users where user.link != nil && user.waiting.isEmpty { connections.schedule(user, after: Nanoseconds(1)) }
        }
    }

    private func use(_ change: Change, from client: Client, _ link: Link, to buffer: ByteBuffer) {
        let (key, number): (String, Int) = ("setting" + client.random.choice(of: tags), change.number)
        let (words, expected): ([String], Reply)
        switch change.kind {
        case .user: (words, expected) = (["ACL", "DRYRUN", "user\(number)", "GET", key], .ok)
        case .function: (words, expected) = (["FCALL", "f\(number)", "1", key], .integer(Int64(number)))
        case .script: (words, expected) = (["EVALSHA", scriptHash(script(number)), "1", key], .integer(Int64(number)))
        case .parameter: return readParameter(from: client, link, to: buffer)
        }
        send(words, from: client, to: buffer) { reply throws(Violation) in
            guard let reply, reply != expected else { return }
            throw Violation(.settings, "change \(number) was acknowledged, but \(words.joined(separator: " ")) gives \(reply)")
        }
    }

    private func readParameter(from client: Client, _ link: Link, to buffer: ByteBuffer) {
        let least: Int = acknowledged.last { $0.kind == .parameter }?.number ?? 0
        send(["CONFIG", "GET", "maxmemory"], from: client, to: buffer) { [unowned self] reply throws(Violation) in
            guard let reply else { return }
            guard let value = reply.elements?.last?.wholeNumber else { throw unexpected(reply, to: "CONFIG GET") }
            let number: Int = Int(value) - Self.memoryBase
            if number >= least || unanswered.contains(number) { return }
            throw Violation(
                .settings, "change \(least) of maxmemory was acknowledged, but connection \(link.number) reads \(reply)")
        }
    }

    override func checkFinalState() throws(Violation) {
        let first: [String] = settings(of: .first)
        for shard in world.shards.dropFirst() {
            guard let (own, other) = zip(settings(of: shard), first).first(where: { $0 != $1 }) else { continue }
            throw Violation(.settings, "shard \(shard) has \(own), but shard 0 has \(other)")
        }
    }

    private func settings(of shard: ShardID) -> [String] {
        let state: StateMachine = world.finalState(of: shard)
        let scripts: [Int] = (0...changeCount).filter { number in
            state.internals.isScriptLoaded(Array(script(number).utf8).withView { SHA1.hash($0) })
        }
        return [
            "the users \(state.users.all.map { "\($0.id): " + String(decoding: $0.line, as: UTF8.self) })",
            "the scripts \(scripts)",
            "the functions \(StateReader(state).ask("FUNCTION LIST", in: 0))",
        ]
    }
}
