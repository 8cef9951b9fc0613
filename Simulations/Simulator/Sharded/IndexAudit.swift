import Base
import Database
import RESP

/// Compares what a node's indexes find with its keys, which it reads with ordinary commands and judges by itself.
final class IndexAudit: Component {
    static let definitions: [String] = [
        "hashes PREFIX 1 doc: SCHEMA g TAG n NUMERIC t TEXT",
        "json ON JSON PREFIX 1 doc: SCHEMA $.g AS g TAG $.n AS n NUMERIC $.t AS t TEXT",
    ]

    private typealias Fields = [String: String]

    private let queries: [(text: String, matches: (Fields) -> Bool)] = [
        ("*", { _ in true }), ("@g:{a}", { $0["g"] == "a" }), ("-@g:{b}", { $0["g"] != "b" }), ("x", { $0["t"] == "x" }),
        ("@n:[1 2]", { ["1", "2"].contains($0["n"]) }),
    ]

    private let keys: [String]
    /// By machine, the last entry that was audited.
    private var audited: [Int: LogIndex] = [:]

    init(_ world: World, keys: [String]) {
        self.keys = keys.sorted()
        super.init(world)
    }

    /// A query brings the index up to date, so most entries are left to the background work.
    func observe(_ machine: Machine) throws(Violation) {
        guard let state = machine.node?.machine, !state.isSuspended,
            state.appliedIndex.rawValue % 16 == UInt64(machine.index % 16),
            audited.updateValue(state.appliedIndex, forKey: machine.index) != state.appliedIndex
        else { return }
        try compare(state, named: "node \(machine.id)")
    }

    func compare(_ state: StateMachine, named name: String) throws(Violation) {
        for index in ["hashes", "json"] where SearchCatalog(state.internals).value(.index, Array(index.utf8)) != nil {
            let documents: [(key: String, fields: Fields)] = keys.compactMap { key in
                fields(of: key, isJSON: index == "json", in: state).map { (key, $0) }
            }
            for query in queries {
                let expected: [String] = documents.filter { query.matches($0.fields) }.map(\.key)
                let reply: Reply = search(index, query.text, in: state)
                if reply.elements?.first != .integer(Int64(expected.count))
                    || reply.elements?.dropFirst().compactMap(\.text).sorted() != expected
                {
                    throw Violation(
                        .scan, "the index \(index) of \(name) finds \(reply) for \(query.text), and a scan \(expected)")
                }
            }
        }
    }

    /// Nil if the key is no valid document of this shard.
    private func fields(of key: String, isJSON: Bool, in state: StateMachine) -> Fields? {
        let reader: StateReader = StateReader(state)
        // A cluster that has no shards yet owns all keys.
        let isOwn: Bool =
            state.shard.map(\.record).map { record in
                Array(key.utf8).withView { record.slots.owner(of: $0, state.internals.rules) } == record.shard
            } ?? true
        guard isOwn,
            reader.ask("TYPE \(key)", in: 0) == .simple(Array((isJSON ? "ReJSON-RL" : "hash").utf8))
        else { return nil }
        var fields: Fields = [:]
        for name in ["g", "n", "t"] {
            let text: String? = reader.ask(isJSON ? "JSON.GET \(key) $.\(name)" : "HGET \(key) \(name)", in: 0).text
            fields[name] = text?.filter { !"[]\"".contains($0) }
        }
        return fields["n"] == "bad" ? nil : fields
    }

    /// Asks as the node of a client would, if this were the only shard.
    private func search(_ index: String, _ query: String, in state: StateMachine, adding added: [UInt8] = []) -> Reply {
        let words: [[UInt8]] = ["FT.SEARCH", index, query, "NOCONTENT", "LIMIT", "0", "10000"].map { Array($0.utf8) }
        state.internals.local.search.isPart = true
        let reply: Reply = StateReader(state).ask(words + [added])
        state.internals.local.search.isPart = false
        guard case .bulk(let part) = reply else { return reply }
        let output: ByteBuffer = ByteBuffer()
        switch state.internals.searchEngine.merge([Array("$\(part.count)\r\n".utf8) + part + Array("\r\n".utf8)], asked: added) {
        case .reply(let write): write(ReplyWriter(output))
        case .askAgain(let next) where added.isEmpty: return search(index, query, in: state, adding: next)
        case .askAgain, .mixed: return reply
        }
        let reader: ReplyReader = ReplyReader()
        reader.append(output.view)
        guard case .reply(let merged) = reader.next() else { return reply }
        return merged
    }
}
