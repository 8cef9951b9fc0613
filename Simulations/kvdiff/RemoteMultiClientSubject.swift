import Base
import Differential
import Glibc
import Harness
import RESP

/// Several connections to one server, or spread over the nodes of a cluster.
///
/// A command has taken full effect when the server counts every client without a reply as blocked. On a cluster, a write through
/// each node comes first, so that all nodes have applied the earlier commands.
final class RemoteMultiClientSubject: MultiClientSubject {
    private let addresses: [Address]
    private let controls: [Connection]
    /// The writes that reach every shard.
    private let barrier: [Step]
    private var connections: [Connection] = []
    private var identifiers: [String] = []
    private var waiting: [Bool] = []
    /// The number of polls, 1 ms apart, before giving up.
    private static let pollsMax = 20_000

    init(_ addresses: [Address], shards: Int = 1) throws(SubjectError) {
        barrier = RemoteSubject.keyOfEachShard.prefix(shards).map { Step("set \($0) 1") }
        self.addresses = addresses
        var opened: [Connection] = []
        for address in addresses { opened.append(try Connection(address)) }
        controls = opened
    }

    func begin(_ sequence: MultiClientSequence) throws(SubjectError) {
        connections = []
        try waitUntil("its clients disconnected") { () throws(SubjectError) in try blockedClients() == 0 }
        try synchronize()
        _ = try controls[0].run([Step("flushall"), Step("function flush")], in: 0)
        identifiers = []
        for index in 0..<sequence.connections {
            let connection = try Connection(addresses[index % addresses.count])
            try connection.useProtocol(version: sequence.isRESP3 ? 3 : 2)
            let identifier = try connection.run([Step("client id")], in: 0)[0]
            identifiers.append(String(decoding: identifier.dropFirst().dropLast(2), as: UTF8.self))
            connections.append(connection)
        }
        waiting = [Bool](repeating: false, count: sequence.connections)
    }

    func isWaiting(_ connection: Int) -> Bool { waiting[connection] }

    func ask(_ step: Step) throws(SubjectError) -> [UInt8] { try controls[0].run([step], in: 0)[0] }

    func run(_ step: MultiClientStep) throws(SubjectError) -> [[[UInt8]]] {
        var words = step.words
        for (index, word) in words.enumerated() where word.first == UInt8(ascii: "%") {
            guard let number = Int(String(decoding: word.dropFirst(), as: UTF8.self)), identifiers.indices.contains(number) else {
                continue
            }
            words[index] = Word(identifiers[number].utf8)
        }
        var replies = [[[UInt8]]](repeating: [], count: connections.count)
        waiting[step.connection] = true
        try connections[step.connection].post(Step(words))
        try waitUntil("'\(step.line)'") { () throws(SubjectError) in
            try collect(&replies)
            if step.hasShortTimeout && waiting[step.connection] { return false }
            if addresses.count > 1 { try synchronize() }
            let blocked = try blockedClients()
            return try !collect(&replies) && blocked == waiting.count { $0 }
        }
        return replies
    }

    /// Collects the replies that have arrived. Returns whether there were any.
    @discardableResult
    private func collect(_ replies: inout [[[UInt8]]]) throws(SubjectError) -> Bool {
        var hasReplies = false
        for (index, connection) in connections.enumerated() {
            for reply in try connection.receivedReplies() {
                hasReplies = true
                replies[index].append(reply)
                if !MultiClientRun.isMessage(reply) { waiting[index] = false }
            }
        }
        return hasReplies
    }

    /// Sends a write through each node.
    private func synchronize() throws(SubjectError) {
        for control in controls { _ = try control.run(barrier, in: 15) }
    }

    /// The number of blocked clients that the servers report.
    private func blockedClients() throws(SubjectError) -> Int {
        var sum = 0
        for control in controls {
            let text = String(decoding: try control.run([Step("info clients")], in: 15)[0], as: UTF8.self)
            guard let line = text.split(whereSeparator: \.isNewline).first(where: { $0.hasPrefix("blocked_clients:") }),
                let count = Int(line.dropFirst("blocked_clients:".count))
            else { throw SubjectError("\(control.name) has no blocked_clients field in INFO") }
            sum += count
        }
        return sum
    }

    private func waitUntil(_ what: String, _ isDone: () throws(SubjectError) -> Bool) throws(SubjectError) {
        for _ in 0..<RemoteMultiClientSubject.pollsMax {
            if try isDone() { return }
            usleep(1000)
        }
        throw SubjectError("\(controls[0].name) did not become idle after \(what)")
    }
}

/// Runs multi-connection sequences on Coracle and a redis-server, and prints the differences.
func compareMultiClient(_ request: Request) -> Int32 {
    let servers = Servers()
    defer { servers.end() }
    do throws(SubjectError) {
        let peer: Address
        if let given = request.peer { peer = given } else { peer = try servers.startRedis(request.options.newerPeer) }
        let shards: Int = request.mode.shards
        let all: [Address] = try servers.startCluster(max(request.mode.nodes, 1), shards: shards)
        // The sequences expect at most three nodes, so take one of each shard.
        let nodes: [Address] = shards == 1 ? all : (0..<shards).map { all[$0 * request.mode.nodes + $0] }
        let run = MultiClientRun(
            coracle: try RemoteMultiClientSubject(nodes, shards: shards), peer: try RemoteMultiClientSubject([peer]),
            newerPeer: request.options.newerPeer)
        if request.isSelfTest { run.injectedBug = InjectedBug.swappedClients }
        var failures = 0
        for number in request.first..<(request.first + request.sequences) {
            let (seed, length): (UInt64, Int) = (request.options.seed, request.options.length)
            let sequence: MultiClientSequence =
                request.comparesSubkeyEvents
                ? MultiClientSequence(subkeyEventsOf: seed, number: number, length: length)
                : MultiClientSequence(seed: seed, number: number, length: length, isSharded: shards > 1)
            guard let mismatch = try run.run(sequence) else { continue }
            failures += 1
            let (short, found) = try run.shrink(sequence, mismatch)
            tell(MultiClientRun.report("sequence \(number) of seed \(request.options.seed)", short, found))
            tell("  to reproduce: \(request.reproduction(number))\n")
            if failures == 20 { break }
        }
        tell(
            "\(request.sequences) sequences, \(failures) failed; \(run.compared) commands compared, \(run.waited) blocked, "
                + "\(run.served) deliveries to other clients\n" + Summary.lines("tolerated", run.tolerances))
        return (failures == 0) == !request.isSelfTest ? 0 : 1
    } catch {
        complain("kvdiff: \(error.text)\n\(servers.outputTail)")
        return 69
    }
}
