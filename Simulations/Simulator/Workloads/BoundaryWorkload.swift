import Base
import Database
import Structures

/// Keeps keys where one write decides whether a command has work. A client repeats a write that has a poll form, or blocks, while
/// generated writes of every kind change its key. `PollAudit` and `WaiterAudit` judge the outcome.
final class BoundaryWorkload: Component {
    private typealias Words = [[UInt8]]

    /// A client's own key, and the command that it repeats or blocks in.
    private struct Subject {
        let key: String
        let type: ValueType
        var command: Words = []
        /// The number of batches that will repeat the command; 0 for a blocking one.
        var repeats: Int = 0

        /// The other key of commands with several.
        var spare: String { key + ":spare" }
    }

    private var members: [Client] = []
    /// By the client's index.
    private var subjects: [Int: Subject] = [:]

    func addClients() {
        guard options.probesBoundaries, options.hasShadowReplica, startingPoint == nil, options.generatorCount > 0,
            !options.isSharded, options.latencyBound == nil, options.memoryLimit == nil
        else { return }
        members = [true, false, true].map { world.addClient(.generator, waitsForever: $0) }
        for client in members { client.generator.bytesMax = 100 }
    }

    func owns(_ client: Client) -> Bool { members.contains { $0 === client } }

    func sendBatch(_ client: Client, to buffer: ByteBuffer) {
        for command in phase == .safety ? drawBatch(client) : [words("DBSIZE")] {
            client.send(command, .generated(command), to: buffer)
        }
    }

    private func drawBatch(_ client: Client) -> [Words] {
        if subjects[client.index]?.repeats == 0 { subjects[client.index] = nil }
        let blocked: [Subject] = members.filter { !$0.waiting.isEmpty }.compactMap { subjects[$0.index] }
            .filter { $0.repeats == 0 }
        if !blocked.isEmpty && client.random.chance(2, in: 3) {
            return blocked.flatMap { (subject: Subject) in
                (0...client.random.index(below: 2)).flatMap { _ in change(subject, client) }
            }
        }
        guard let subject = subjects[client.index] else {
            return client.random.chance(1, in: 2) ? beginWait(client) : beginPolls(client)
        }
        subjects[client.index]?.repeats -= 1
        if subject.repeats == 1 { subjects[client.index] = nil }
        // The first one finds what time has changed during the pause. The last one has usually no work left.
        return [subject.command]
            + (0..<client.random.index(below: 4)).flatMap { _ in change(subject, client) + [subject.command] }
    }

    private func beginPolls(_ client: Client) -> [Words] {
        // Streams have the most state that a poll depends on.
        var subject: Subject = subject(of: client, among: ValueType.allCases + [.stream, .stream])
        let drawn: Words = client.generator.drawPoll(of: Array(subject.key.utf8), of: subject.type)
        subject.command = replacingSharedKeys(in: drawn, with: subject.spare)
        subject.repeats = 1 + client.random.index(below: 4)
        subjects[client.index] = subject
        return fill(subject.key, subject.type, client) + [subject.command, subject.command]
    }

    private func beginWait(_ client: Client) -> [Words] {
        let subject: Subject = subject(of: client, among: [.list, .sortedSet, .stream, .stream])
        subjects[client.index] = subject
        let (key, spare): (String, String) = (subject.key, subject.spare)
        let waits: [String] =
            switch subject.type {
            case .list: ["BLPOP \(key) 0.15", "BLMOVE \(key) \(spare) LEFT RIGHT 0.15", "BLMPOP 0.15 1 \(key) RIGHT COUNT 2"]
            case .sortedSet: ["BZPOPMIN \(key) 0.15", "BZMPOP 0.15 1 \(key) MAX COUNT 2"]
            default:
                ["XREAD BLOCK 150 STREAMS \(key) $"]
                    + ["", "NOACK", "CLAIM 100", "CLAIM 100000"].map { "XREADGROUP GROUP g c2 BLOCK 150 \($0) STREAMS \(key) >" }
            }
        let start: [Words] = subject.type == .stream ? fill(key, .stream, client) : [words("DEL \(key)")]
        return fill(spare, subject.type, client) + start + [words(client.random.choice(of: waits))]
    }

    // MARK: drawing

    private func words(_ text: String) -> Words { text.utf8.split(separator: UInt8(ascii: " ")).map(Array.init) }

    private func subject(of client: Client, among types: [ValueType]) -> Subject {
        Subject(key: "boundary:\(client.index)", type: client.random.choice(of: types))
    }

    private func replacingSharedKeys(in command: Words, with key: String) -> Words {
        command.map { CommandGenerator.keyNames.contains($0) ? Array(key.utf8) : $0 }
    }

    /// Any write to the key, as its source or its destination. Lifetimes are about as long as the pauses between batches.
    private func change(_ subject: Subject, _ client: Client) -> [Words] {
        let (key, spare): (String, String) = (subject.key, subject.spare)
        switch client.random.index(below: 16) {
        case 0: return [words("PEXPIRE \(key) \(1 + client.random.index(below: 40))")]
        case 1: return fill(key, subject.type, client)
        case 2:
            let replacements: [String] = ["DEL \(key)", "SET \(key) a", "RENAME \(spare) \(key)", "COPY \(spare) \(key) REPLACE"]
            return [words(client.random.choice(of: replacements))]
        case let choice:
            let (first, other): (String, String) = choice < 5 ? (spare, key) : (key, spare)
            return [replacingSharedKeys(in: client.generator.drawWrite(to: Array(first.utf8), of: subject.type), with: other)]
        }
    }

    /// A value that a few commands use up, with elements that generated commands often name.
    private func fill(_ key: String, _ type: ValueType, _ client: Client) -> [Words] {
        let names: [String] = (0...client.random.index(below: 3)).map { _ in client.random.choice(of: ["a", "b", "c", "d"]) }
        let commands: [String] =
            switch type {
            case .string: ["SET \(key) \(client.random.choice(of: ["a", "0", "3"]))"]
            case .list: ["RPUSH \(key) " + names.joined(separator: " ")]
            case .set: ["SADD \(key) " + names.joined(separator: " ")]
            case .sortedSet: ["ZADD \(key) " + names.map { "\(client.random.index(below: 9)) \($0)" }.joined(separator: " ")]
            case .hash: ["HSET \(key) " + names.map { "\($0) 1" }.joined(separator: " "), "HPEXPIRE \(key) 30 FIELDS 1 a"]
            case .filter: ["BF.INSERT \(key) CAPACITY 2 ITEMS " + names.joined(separator: " ")]
            case .json: ["JSON.SET \(key) $ " + #"{"a":[1],"n":1,"o":{"a":[],"n":2},"s":"s","f":true}"#]
            case .stream:
                ["XGROUP CREATE \(key) g 0 MKSTREAM"] + names.indices.map { "XADD \(key) 5-\(3 * $0 + 1) f v" }
                    + ["XREADGROUP GROUP g c1 STREAMS \(key) >"]
            }
        return (["DEL \(key)"] + commands).map(words)
    }
}
