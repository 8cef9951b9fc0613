// kvexchange ROLE PIPELINE COUNT WORD…: 50 clients send a command to the leader of three nodes, COUNT times in total.
// The benchmark `instructions` uses it to count the instructions of the `leader` or a `follower`. KEY is replaced with one of
// 1,000 existing keys, VALUE with 64 bytes, LARGE with 16 KiB, and SCRIPT:source with the SHA-1 of the loaded script.
// AND separates commands that count as one. The words before THEN are sent once, as a preparation.
import Base
import Consensus
import Node

let arguments = CommandLine.arguments
guard arguments.count > 4, let pipeline = Int(arguments[2]), let count = Int(arguments[3]) else {
    fatalError("usage: kvexchange leader|follower PIPELINE COUNT WORD...")
}
let exchange = try Exchange()
guard let leader = exchange.members.first(where: { $0.node.raft.canServe }) else { fatalError("no leader was elected") }
let clients = (1...50).map { ConnectionID($0) }
for client in clients { exchange.deliver(.clientOpened(client, address: "127.0.0.1:2", local: "127.0.0.1:7001"), to: leader) }
var sent = 0
let values = ["VALUE": String(repeating: "x", count: 64), "LARGE": String(repeating: "x", count: 16 << 10)]
// The server's read size, because a command or frame that is split across reads costs a copy.
if arguments.contains("LARGE") { exchange.readBytes = 64 << 10 }

@MainActor func send(_ words: [String], times: Int, by client: ConnectionID) {
    let bytes = ByteBuffer()
    for words in repeatElement(words.split(separator: "AND"), count: times).joined() {
        if words.contains("KEY") { sent += 1 }
        bytes.append(text: "*\(words.count)\r\n")
        for word in words {
            let text =
                word == "KEY" ? "key:00000000\(1000 + sent % 1000)" : values[word] ?? word
            bytes.append(text: "$\(text.utf8.count)\r\n\(text)\r\n")
        }
    }
    exchange.deliver(bytes.view, to: leader) { .clientBytes(client, $0) }
}

@MainActor func ask(_ words: [String], times: Int = 1) -> String {
    send(words, times: times, by: clients[0])
    for _ in 0..<100 { exchange.turn(microseconds: 100) }
    defer { exchange.replies.removeAll() }
    return exchange.replies.view.text
}

check(ask(["SET", "KEY", "VALUE"], times: 1000) == String(repeating: "+OK\r\n", count: 1000), "the keys are set")
let parts: [ArraySlice<String>] = arguments[4...].split(separator: "THEN")
for words in parts.dropLast() { check(ask(Array(words)) == "+OK\r\n", "the preparation succeeds") }
let command = parts[parts.count - 1].map {
    $0.hasPrefix("SCRIPT:") ? String(ask(["SCRIPT", "LOAD", String($0.dropFirst(7))]).dropLast().suffix(40)) : $0
}
let reply = ask(command)
check(!reply.isEmpty && !reply.hasPrefix("-"), "the command is answered without an error: \(reply)")
/// The IDs that XADD returns differ, and the replies inside MULTI come before those of other clients.
@MainActor func shape(_ replies: String) -> [UInt8] {
    command.contains("XADD")
        ? replies.utf8.filter { !(UInt8(ascii: "0")...UInt8(ascii: "9")).contains($0) }.sorted() : Array(replies.utf8)
}
let expected: [UInt8] = shape(String(repeating: reply, count: clients.count * pipeline))
// Two rounds that are not counted let the buffers reach their size for large values.
for round in (arguments.contains("LARGE") ? -2 : 0)..<count / (clients.count * pipeline) {
    if round == 0 { exchange.counted = arguments[1] == "leader" ? leader : exchange.members.first { $0 !== leader } }
    for client in clients { send(command, times: pipeline, by: client) }
    for _ in 0..<100 where shape(exchange.replies.view.text).count < expected.count { exchange.turn(microseconds: 100) }
    check(shape(exchange.replies.view.text) == expected, "every command gets the same reply")
    exchange.replies.removeAll()
}
// A follower learns of the last commit only from the next heartbeat.
for _ in 0..<10 where exchange.counted?.node.machine.appliedIndex != leader.node.machine.appliedIndex {
    exchange.turn(microseconds: 30_000)
}
check(exchange.counted?.node.machine.appliedIndex == leader.node.machine.appliedIndex, "the counted node has applied everything")
