import Base
import Differential
import Glibc
import Harness
import RESP

/// Several connections to one server, or spread over the nodes of a cluster.
///
/// A command has taken full effect when the server counts every client without a reply as blocked. On a cluster, a write through
/// each node comes first, so that all nodes have applied the earlier commands.
final class RemoteCrowd: CrowdSubject {
    private let addresses: [Address]
    private let controls: [Connection]
    private var connections: [Connection] = []
    private var identifiers: [String] = []
    private var waiting: [Bool] = []
    /// The number of polls, 1 ms apart, before giving up.
    private static let patience = 20_000

    init(_ addresses: [Address]) throws(SubjectError) {
        self.addresses = addresses
        var made: [Connection] = []
        for address in addresses { made.append(try Connection(address)) }
        controls = made
    }

    func begin(_ sequence: CrowdSequence) throws(SubjectError) {
        connections = []
        try settle("its clients to go") { () throws(SubjectError) in try blockedClients() == 0 }
        try synchronize()
        _ = try controls[0].run([Step("flushall"), Step("function flush")], in: 0)
        identifiers = []
        for index in 0..<sequence.connections {
            let connection = try Connection(addresses[index % addresses.count])
            try connection.speak(version: sequence.isVersionThree ? 3 : 2)
            let identifier = try connection.run([Step("client id")], in: 0)[0]
            identifiers.append(String(decoding: identifier.dropFirst().dropLast(2), as: UTF8.self))
            connections.append(connection)
        }
        waiting = [Bool](repeating: false, count: sequence.connections)
    }

    func isWaiting(_ connection: Int) -> Bool { waiting[connection] }

    func ask(_ step: Step) throws(SubjectError) -> [UInt8] { try controls[0].run([step], in: 0)[0] }

    func run(_ step: CrowdStep) throws(SubjectError) -> [[[UInt8]]] {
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
        try settle("'\(step.line)'") { () throws(SubjectError) in
            try collect(&replies)
            if step.endsSoon && waiting[step.connection] { return false }
            if addresses.count > 1 { try synchronize() }
            let blocked = try blockedClients()
            return try !collect(&replies) && blocked == waiting.count { $0 }
        }
        return replies
    }

    /// Collects the replies that have arrived. Returns whether there were any.
    @discardableResult
    private func collect(_ replies: inout [[[UInt8]]]) throws(SubjectError) -> Bool {
        var isAny = false
        for (index, connection) in connections.enumerated() {
            for reply in try connection.arrivals() {
                isAny = true
                replies[index].append(reply)
                if !CrowdRun.isMessage(reply) { waiting[index] = false }
            }
        }
        return isAny
    }

    /// Sends a write through each node.
    private func synchronize() throws(SubjectError) {
        for control in controls { _ = try control.run([Step("set kvdiff-crowd 1")], in: 15) }
    }

    /// The number of blocked clients that the servers report.
    private func blockedClients() throws(SubjectError) -> Int {
        var sum = 0
        for control in controls {
            let text = String(decoding: try control.run([Step("info clients")], in: 15)[0], as: UTF8.self)
            guard let line = text.split(whereSeparator: \.isNewline).first(where: { $0.hasPrefix("blocked_clients:") }),
                let count = Int(line.dropFirst("blocked_clients:".count))
            else { throw SubjectError("\(control.name) does not tell how many clients wait") }
            sum += count
        }
        return sum
    }

    private func settle(_ what: String, _ isOver: () throws(SubjectError) -> Bool) throws(SubjectError) {
        for _ in 0..<RemoteCrowd.patience {
            if try isOver() { return }
            usleep(1000)
        }
        throw SubjectError("\(controls[0].name) does not come to rest after \(what)")
    }
}

/// Runs multi-connection sequences on Coracle and a redis-server, and prints the differences.
func compareCrowds(_ request: Request) -> Int32 {
    let servers = Servers()
    defer { servers.end() }
    do throws(SubjectError) {
        let peer: Address
        if let given = request.peer { peer = given } else { peer = try servers.startRedis() }
        let nodes = try servers.startCluster(max(request.mode.nodes, 1))
        let run = CrowdRun(coracle: try RemoteCrowd(nodes), peer: try RemoteCrowd([peer]))
        if request.isPlanted { run.plant = Plant.otherClient }
        var failures = 0
        for number in request.first..<(request.first + request.sequences) {
            let sequence = CrowdSequence(seed: request.options.seed, number: number, length: request.options.length)
            guard let mismatch = try run.run(sequence) else { continue }
            failures += 1
            let (short, found) = try run.shrink(sequence, mismatch)
            tell(CrowdRun.report("sequence \(number) of seed \(request.options.seed)", short, found))
            tell("  again: \(request.again(number))\n")
            if failures == 20 { break }
        }
        tell(
            "\(request.sequences) sequences: \(failures) differ; \(run.compared) commands compared, \(run.waited) waited, \(run.served) times "
                + "another client got something\n")
        return (failures == 0) == !request.isPlanted ? 0 : 1
    } catch {
        complain("kvdiff: \(error.text)\n\(servers.lastWords)")
        return 69
    }
}
