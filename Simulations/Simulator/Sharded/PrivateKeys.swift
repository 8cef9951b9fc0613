import Base
import ReferenceModel

/// Keys that only one connection uses, and their reference model.
///
/// The model has the names that `DataDraw` uses, and a clock that stands still far in the future. A command is sent with this
/// connection's names and with absolute times, so that its result depends on no shard's clock.
final class PrivateKeys: Drawing {
    struct Command {
        var modelled: Words
        var sent: Words

        var keys: Words { modelled.filter(PrivateKeys.names.contains) }
    }

    private static let now: Int = 8_000_000_000_000
    private static let names: Set<String> = Set(
        (DataDraw.types + ["counter", "json", "filter"]).flatMap { [$0 + "0", $0 + "1", $0 + "2"] })

    let client: Client
    let database: Int = Model.databases[0]
    let usesRESP3: Bool
    private(set) var model: Model
    /// Few types, so that a short connection also finds keys that exist.
    private let types: [String]
    private var sentNames: [String: String] = [:]

    init(_ client: Client, owner: Int, tags: [String]) {
        model = Model(frozenAt: PrivateKeys.now)
        (self.client, usesRESP3) = (client, client.random.chance(1, in: 2))
        types = (0..<2).map { _ in client.random.choice(of: DataDraw.types) }
        for name in Self.names.sorted() { sentNames[name] = "\(name)@\(owner)" + (oneIn(2) ? choice(tags) : "") }
    }

    func execute(_ content: StoreOperation.Content) -> Answer {
        model.executeAlone(content, in: database, usesRESP3: usesRESP3)
    }

    // MARK: drawing

    func drawCommandOrScript() -> Command {
        if !oneIn(4) { return drawCommand() }
        let commands: [Command] = (0..<number(1...3)).map { _ in drawCommand() }
        let (function, keys): (String, Words) = (oneIn(3) ? "call" : "pcall", command(commands.flatMap(\.keys)).sent)
        let isReading: Bool = commands.allSatisfy { model.isReadOnly($0.modelled) } && oneIn(2)
        let start: Words = isReading ? ["EVAL_RO", Scripts.reading.text] : ["EVAL", Scripts.writing.text]
        func calls(_ all: [Words]) -> Words { ["0"] + all.flatMap { [function, "\($0.count)"] + $0 } }
        return Command(
            modelled: start + ["0"] + calls(commands.map(\.modelled)),
            sent: start + ["\(keys.count)"] + keys + calls(commands.map(\.sent)))
    }

    private func drawCommand() -> Command {
        let keysMin: Int = oneIn(3) ? 2 : 1
        while true {
            let drawn: Command = command(DataDraw.command(of: choice(types), self))
            // The reply to PTTL depends on the time. A pattern may look like a key.
            if Set(drawn.keys).count >= keysMin, !["PTTL", "KEYS", "SCAN"].contains(drawn.sent[0]) { return drawn }
        }
    }

    /// Reads a key's expiry time, or its whole value if it has its usual type.
    func readBack(_ key: String) -> Command {
        switch oneIn(4) ? "" : key.dropLast() {
        case "string", "counter": command(["GET", key])
        case "list": command(["LRANGE", key, "0", "-1"])
        case "hash": command(["HGETALL", key])
        case "set": command(["SMEMBERS", key])
        case "zset": command(["ZRANGE", key, "0", "-1", "WITHSCORES"])
        case "json": command(["JSON.GET", key])
        case "filter":
            command(["BF.MEXISTS", key, "absent"] + (model.data.live(key, in: database)?.value.names ?? []))
        case "stream": command(StreamDraw(self, key: key).readBack())
        default: command(["PEXPIRETIME", key])
        }
    }

    // MARK: translating

    func command(_ words: Words) -> Command {
        var sent: Words = words.map { sentNames[$0] ?? $0 }
        for (place, word) in words.enumerated() {
            if word == "*" && words[0] == "XADD" { sent[place] = "\(Self.now)-*" }
            guard ["PX", "PXAT", "PEXPIRE", "PEXPIREAT", "HPEXPIRE"].contains(word) else { continue }
            let (value, isAbsolute): (Int, Bool) = (place == 0 ? 2 : place + 1, word.hasSuffix("AT"))
            let time: Int = (Int(words[value]) ?? 0) + (isAbsolute ? 0 : Self.now)
            (sent[place], sent[value]) = (isAbsolute ? word : word + "AT", time > Self.now ? "\(time)" : "1")
        }
        return Command(modelled: words, sent: sent)
    }

    /// The reply with the model's key names.
    func modelled(_ reply: Reply) -> Reply {
        if let elements = reply.elements { return .array(elements.map(modelled)) }
        if !reply.isError { return reply.text.map { .text(modelled($0)) } ?? reply }
        // An error quotes its key.
        let parts: [String] = reply.plain.split(separator: "'", omittingEmptySubsequences: false).map { modelled(String($0)) }
        return .error(Array(parts.joined(separator: "'").utf8.dropFirst()))
    }

    private func modelled(_ text: String) -> String {
        let name: String = String(text.prefix { $0 != "@" })
        return sentNames[name] == text ? name : text
    }
}
