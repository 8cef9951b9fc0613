import Base
import Differential
import Glibc
import RESP

/// A subject that is reached over sockets: a redis-server, one node, or all nodes of a cluster in turn.
///
/// A cluster gets the commands in pipelines of random length, each on a different node. A pipeline is sent only when the previous
/// one is fully answered. So the order of all commands is known, and each pipeline must see what was written through the other
/// nodes. A sharded cluster gets a whole sequence on one node, because watches and the scripts of EVAL stay with that node.
final class RemoteSubject: Subject {
    private var connections: [Connection]
    private let addresses: [Address]
    private let isPeer: Bool
    private let isSharded: Bool
    /// A key in each of three shards.
    static let keyOfEachShard: [String] = ["kvdiff{b}", "kvdiff{c}", "kvdiff{a}"]
    /// The length of a pause. It must give a server's background expiry time to run.
    var pauseMicroseconds: UInt32 = 3000
    /// The source of pipeline lengths, and the node that got the last pipeline.
    private var random = RandomGenerator(seed: 0)
    private var currentNode = 0
    /// The database that the sequence has selected. Each connection switches to it when next used.
    private var database = 0
    /// Whether a peer has the `set-max-listpack-*` parameters, which Redis 7.0 lacks.
    var hasSetListpacks = false
    /// The encoding limits that are currently set.
    private var limits: EncodingLimits?
    private static let pipelineLengthMax = 20

    /// Connects to the servers.
    ///
    /// - Parameter isPeer: whether the server is Redis.
    init(_ addresses: [Address], isPeer: Bool, isSharded: Bool = false) throws(SubjectError) {
        var opened: [Connection] = []
        for address in addresses { opened.append(try Connection(address)) }
        connections = opened
        self.addresses = addresses
        self.isPeer = isPeer
        self.isSharded = isSharded
    }

    func begin(_ sequence: CommandSequence) throws(SubjectError) {
        random = RandomGenerator(seed: UInt64(sequence.number))
        currentNode = isSharded ? sequence.number % connections.count : 0
        database = 0
        for connection in connections { try connection.useProtocol(version: sequence.isRESP3 ? 3 : 2) }
        // The last sequence may have left a watch, or selected a database inside a transaction.
        var steps = [Step("unwatch"), Step("select 0"), Step("flushall")]
        if sequence.hasScripts { steps += [Step("script flush"), Step("function flush")] }
        if limits != sequence.limits {
            var words = ["config", "set"]
            for (name, value) in sequence.limits.parameters(isPeer: isPeer && !hasSetListpacks) { words += [name, "\(value)"] }
            steps.append(Step(words.map { Word($0.utf8) }))
        }
        limits = nil
        for reply in try connections[currentNode].run(steps, in: 0) where reply != Array("+OK\r\n".utf8) {
            throw SubjectError("\(connections[currentNode].name) could not be reset for the next sequence: \(reply.literal)")
        }
        limits = sequence.limits
    }

    func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]] {
        guard steps.contains(where: \.isTransaction) else { return try run(commands: steps) }
        var replies: ArraySlice<[UInt8]> = try run(commands: steps.flatMap(\.commands))[...]
        return steps.map { step in
            let count: Int = step.commands.count
            defer { replies.removeFirst(count) }
            return Array((step.isTransaction ? "*\(count)\r\n" : "").utf8) + replies.prefix(count).joined()
        }
    }

    private func run(commands steps: [Step]) throws(SubjectError) -> [[UInt8]] {
        var replies: [[UInt8]] = []
        replies.reserveCapacity(steps.count)
        while replies.count < steps.count {
            var end = steps.count
            if connections.count > 1 && !isSharded {
                end = min(end, replies.count + 1 + random.index(below: RemoteSubject.pipelineLengthMax))
                currentNode = (currentNode + 1 + random.index(below: connections.count - 1)) % connections.count
            }
            let part = steps[replies.count..<end]
            let begin = replies.count
            let reload = part.firstIndex { $0.isReload } ?? end
            replies += try connections[currentNode].run(Array(part[begin..<reload]), in: database)
            database = connections[currentNode].database
            if reload < end {
                replies.append(try self.reload(connections[currentNode], isIntermediate: steps[reload].isIntermediate))
            }
        }
        return replies
    }

    private func reload(_ connection: Connection, isIntermediate: Bool) throws(SubjectError) -> [UInt8] {
        if isIntermediate { return Array("+OK\r\n".utf8) }
        return try connection.run([.reload], in: database)[0]
    }

    func pause() throws(SubjectError) {
        usleep(pauseMicroseconds)
        // A write advances the log's time past the expiry times.
        let keys: [String] = isSharded ? RemoteSubject.keyOfEachShard : ["kvdiff-pause"]
        if !isPeer { _ = try connections[currentNode].run(keys.map { Step("del \($0)") }, in: database) }
    }

    /// Each node's name and its reply to DEBUG DIGEST.
    func digests() throws(SubjectError) -> [(name: String, digest: String)] {
        for connection in connections { try connection.begin([Step("debug digest")], in: database) }
        var found: [(name: String, digest: String)] = []
        for connection in connections { found.append((connection.name, try connection.finish()[0].literal)) }
        return found
    }

    /// Makes a node save, shut down and restart. No client writes meanwhile, so its state then comes only from the state file.
    func restartFromStateFile(_ node: Int) throws(SubjectError) {
        let saved = try connections[node].run([Step("save")], in: database)[0]
        if saved != Array("+OK\r\n".utf8) { throw SubjectError("\(connections[node].name) failed to SAVE: \(saved.literal)") }
        // SHUTDOWN has no reply.
        _ = try? connections[node].run([Step("shutdown")], in: database)
        for _ in 0..<2000 {
            usleep(10_000)
            guard let connection = try? Connection(addresses[node]) else { continue }
            guard let reply = try? connection.run([Step("get kvdiff-ready")], in: 0)[0], reply.first != UInt8(ascii: "-") else {
                continue
            }
            connections[node] = connection
            return
        }
        throw SubjectError("\(connections[node].name) did not restart within 20 s")
    }

    /// Whether every server accepts a write and a read.
    func isReady() -> Bool {
        for connection in connections {
            let steps = [Step("set kvdiff-ready 1"), Step("get kvdiff-ready")]
            guard let replies = try? connection.run(steps, in: 0) else { return false }
            if replies[0] != Array("+OK\r\n".utf8) || replies[1] != Array("$1\r\n1\r\n".utf8) { return false }
        }
        return true
    }
}

/// Where a server listens.
struct Address: Equatable, Sendable {
    var host = "127.0.0.1"
    var port: UInt16

    init(port: UInt16) { self.port = port }

    /// Parses "HOST:PORT" with a numeric host, or just a port.
    init?(_ text: String) {
        let parts = text.split(separator: ":")
        guard let last = parts.last, let port = UInt16(last), parts.count <= 2 else { return nil }
        if parts.count == 2 { host = parts[0] == "localhost" ? "127.0.0.1" : String(parts[0]) }
        self.port = port
    }

    var text: String { "\(host):\(port)" }
}

/// A connection that pipelines commands and returns their raw replies.
final class Connection {
    let name: String
    /// The database that is selected.
    private(set) var database = 0
    private var version = 2
    private let descriptor: Int32
    private let input = ByteBuffer(capacity: 1 << 16)
    private let output = ByteBuffer(capacity: 1 << 16)
    private var scanner = ReplyScanner()
    /// The commands that await replies, and how many at the front are this connection's own (SELECT).
    private var pending: [Step] = []
    private var ownCommands = 0
    /// The part of an incomplete reply that has arrived.
    private var partialReply: [UInt8] = []
    /// The reply timeout. It is long because the machine may be suspended for a while.
    private static let replyTimeoutMilliseconds: Int32 = 1_800_000

    init(_ address: Address) throws(SubjectError) {
        name = address.text
        descriptor = socket(AF_INET, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        var socketAddress = sockaddr_in()
        socketAddress.sin_family = sa_family_t(AF_INET)
        socketAddress.sin_port = address.port.bigEndian
        guard inet_pton(AF_INET, address.host, &socketAddress.sin_addr) == 1 else {
            throw SubjectError("\(address.host) is not an IPv4 address")
        }
        let result = withUnsafePointer(to: &socketAddress) {
            $0.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(descriptor, $0, socklen_t(MemoryLayout<sockaddr_in>.size))
            }
        }
        if result != 0 { throw SubjectError("can't connect to \(address.text): \(String(cString: strerror(errno)))") }
        var yes: Int32 = 1
        setsockopt(descriptor, Int32(IPPROTO_TCP), TCP_NODELAY, &yes, socklen_t(MemoryLayout<Int32>.size))
    }

    deinit { close(descriptor) }

    /// Switches to a RESP version.
    func useProtocol(version wanted: Int) throws(SubjectError) {
        if version == wanted { return }
        let reply = try run([Step("hello \(wanted)")], in: database)[0]
        if reply.first == UInt8(ascii: "-") { throw SubjectError("\(name) rejected HELLO: \(reply.literal)") }
        version = wanted
    }

    /// Runs commands in a database and returns their replies.
    func run(_ steps: [Step], in database: Int) throws(SubjectError) -> [[UInt8]] {
        try begin(steps, in: database)
        return try finish()
    }

    /// Sends commands for a database without waiting for replies.
    func begin(_ steps: [Step], in wanted: Int) throws(SubjectError) {
        check(pending.isEmpty, "a connection has one pipeline in flight at a time")
        ownCommands = database == wanted ? 0 : 1
        pending = (ownCommands == 0 ? [] : [Step("select \(wanted)")]) + steps
        let writer = CommandWriter(output)
        for step in pending { writer.command(step.words) }
        try flush()
    }

    /// Waits for the replies to the commands that were sent.
    func finish() throws(SubjectError) -> [[UInt8]] {
        var replies: [[UInt8]] = []
        replies.reserveCapacity(pending.count)
        var reply: [UInt8] = []
        while true {
            try parseReplies(&reply, &replies, upTo: pending.count)
            if replies.count == pending.count { break }
            try exchange()
        }
        for (step, reply) in zip(pending, replies) where step.name == "select" && reply == Array("+OK\r\n".utf8) {
            database = step.words[1].withView { parseInteger($0) }.map { Int($0) } ?? database
        }
        pending = []
        return Array(replies[ownCommands...])
    }

    // MARK: single commands and unsolicited messages

    /// Sends a command.
    func post(_ step: Step) throws(SubjectError) {
        CommandWriter(output).command(step.words)
        while !output.isEmpty { try flush() }
    }

    /// The complete replies that have arrived since the last call.
    func receivedReplies() throws(SubjectError) -> [[UInt8]] {
        while true {
            let space = input.reserve(1 << 16)
            let received = recv(descriptor, space.baseAddress, space.count, Int32(MSG_DONTWAIT))
            if received > 0 { input.commit(received) }
            if received == 0 { throw SubjectError("\(name) closed the connection") }
            if received < 0 && errno != EINTR { break }
        }
        var replies: [[UInt8]] = []
        try parseReplies(&partialReply, &replies, upTo: .max)
        return replies
    }

    /// Removes complete replies from the input buffer.
    private func parseReplies(_ reply: inout [UInt8], _ replies: inout [[UInt8]], upTo count: Int) throws(SubjectError) {
        while replies.count < count {
            switch scanner.next(in: input.view) {
            case .reply(let consumed, _):
                reply += input.view.slice(0, consumed).array
                input.consume(consumed)
                replies.append(reply)
                reply = []
            case .incomplete(let consumed):
                reply += input.view.slice(0, consumed).array
                input.consume(consumed)
                return
            case .failure(let error): throw SubjectError("\(name): \(error.text)")
            }
        }
    }

    /// Sends what can be sent without waiting.
    private func flush() throws(SubjectError) {
        if output.isEmpty { return }
        let sent = send(descriptor, output.view.start, output.count, Int32(MSG_NOSIGNAL) | Int32(MSG_DONTWAIT))
        if sent > 0 { return output.consume(sent) }
        if errno != EAGAIN && errno != EINTR { throw SubjectError("\(name) closed the connection") }
    }

    /// Waits until the socket is readable or writable, then sends and receives what it can.
    private func exchange() throws(SubjectError) {
        var request = pollfd(fd: descriptor, events: Int16(POLLIN | (output.isEmpty ? 0 : POLLOUT)), revents: 0)
        let ready = poll(&request, 1, Connection.replyTimeoutMilliseconds)
        if ready == 0 { throw SubjectError("timed out waiting for a reply from \(name)") }
        if request.revents & Int16(POLLOUT) != 0 { try flush() }
        if request.revents & Int16(POLLIN | POLLHUP | POLLERR) != 0 {
            let space = input.reserve(1 << 16)
            let received = recv(descriptor, space.baseAddress, space.count, Int32(MSG_DONTWAIT))
            if received > 0 { return input.commit(received) }
            if received == 0 || (errno != EAGAIN && errno != EINTR) { throw SubjectError("\(name) closed the connection") }
        }
    }
}
