import Base
import Client
import RESP

/// A node's reply to KV.TOP, as rates and means. Missing or invalid numbers count as 0.
package struct NodeLoad {
    struct Key {
        let name: String
        let database: Int
        let commandsPerSecond: Double
    }

    struct Client {
        let id: Int
        let address: String
        let name: String
        let user: String
        let commandsPerSecond: Double
        let bytesInPerSecond: Double
        let bytesOutPerSecond: Double
    }

    struct SlowCommand {
        let words: [String]
        let microseconds: Double
        let ageSeconds: Double
        let shard: Int
        let isRunning: Bool
        let address: String
        let name: String
    }

    /// The stages of a request, by their names in KV.TOP.
    static let stages: [String] = ["queue", "disk", "replication", "execution", "other-shards"]

    let requestsPerSecond: Double
    /// The mean microseconds in each of `stages`; empty without requests.
    let stageMicroseconds: [Double]
    /// The mean of a durable write to the log; nil if there was none.
    let logWriteMicroseconds: Double?
    /// The part of the time in which it executed commands, from 0 to 1.
    let busyShare: Double
    /// The commands that it has executed for its shard.
    let executedPerSecond: Double
    let roundTrips: [(node: Int, microseconds: Double)]
    let keys: [Key]
    let clients: [Client]
    let slowCommands: [SlowCommand]

    package init(_ reply: Reply) {
        func number(_ name: String, of row: Reply) -> Double { Double(max(0, row.number(named: name) ?? 0)) }
        func text(_ name: String, of row: Reply) -> String { NodeLoad.escaped(row.value(named: name)) }
        func rows(_ name: String) -> [Reply] { reply.value(named: name)?.elements ?? [] }
        let seconds: Double = number("milliseconds", of: reply) / 1000
        func rate(_ name: String, of row: Reply) -> Double { seconds > 0 ? number(name, of: row) / seconds : 0 }
        let (requests, writes): (Double, Double) = (number("requests", of: reply), number("log-writes", of: reply))
        requestsPerSecond = rate("requests", of: reply)
        stageMicroseconds = requests == 0 ? [] : NodeLoad.stages.map { number("\($0)-us", of: reply) / requests }
        logWriteMicroseconds = writes == 0 ? nil : number("log-write-us", of: reply) / writes
        busyShare = min(1, rate("busy-us", of: reply) / 1e6)
        executedPerSecond = rate("executed", of: reply)
        roundTrips = rows("links").map { ($0.number(named: "node") ?? 0, number("round-trip-us", of: $0)) }
        keys = rows("keys").map {
            Key(
                name: text("key", of: $0), database: $0.number(named: "database") ?? 0,
                commandsPerSecond: rate("commands", of: $0))
        }
        clients = rows("clients").map {
            Client(
                id: $0.number(named: "id") ?? 0, address: text("address", of: $0), name: text("name", of: $0),
                user: text("user", of: $0), commandsPerSecond: rate("commands", of: $0),
                bytesInPerSecond: rate("bytes-in", of: $0),
                bytesOutPerSecond: rate("bytes-out", of: $0))
        }
        slowCommands = rows("slow").map {
            SlowCommand(
                words: ($0.value(named: "command")?.elements ?? []).map(NodeLoad.escaped), microseconds: number("us", of: $0),
                ageSeconds: number("age-ms", of: $0) / 1000, shard: $0.number(named: "shard") ?? 0,
                isRunning: $0.number(named: "running") == 1, address: text("address", of: $0), name: text("name", of: $0))
        }
    }

    /// Any client chooses these bytes. With the escapes of redis-cli they can't control a terminal, and different keys stay different.
    private static func escaped(_ reply: Reply?) -> String {
        guard case .bulk(let bytes)? = reply else { return "" }
        return String(ReplyText.quoted(bytes).dropFirst().dropLast())
    }
}
