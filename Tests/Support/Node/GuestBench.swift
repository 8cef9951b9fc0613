import Base
import RESP
import Testing

@testable import Database
@testable import Node

/// One node of a sharded cluster, stopped between two turns. A test calls its components, and plays the last shard's leader.
///
/// The key `b` belongs to the node's own shard 0, and `a` to the last shard. With three shards, `c` belongs to shard 1.
final class GuestBench {
    let cluster: MiniCluster
    let machine: MiniCluster.Machine
    let components: NodeComponents
    let context: NodeContext
    let session: ShardSession
    let remote: RemoteNode
    let link: PeerLink
    private let status: ShardStatus

    init(shards: Int = 2, nodes: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws {
        cluster = try .serving(shards: shards, nodes: nodes, configure: configure)
        // The guests confirm their first feeds, and all nodes send a complete status.
        if nodes == 1 { cluster.now.instant = cluster.now.instant + .milliseconds(1_500) }
        cluster.run(milliseconds: 1)
        machine = cluster.machines[try #require(cluster.indexOfLeader(in: 0))]
        let node: Node = try #require(machine.node)
        (components, context, session) = (node.components, node.context, machine.sharding.endpoints.sessions[shards - 2])
        remote = try #require(machine.sharding.links[session.shard].leader)
        (link, status) = (try #require(remote.link), try #require(remote.status))
    }

    var sharding: ShardComponents { components.sharding }
    var links: ShardLinks { sharding.links }
    var forwarder: Forwarder { sharding.forwarder }
    var clients: ClientComponents { components.clients }
    var now: Instant { context.now.instant }

    func advance(to instant: Instant) { (context.now.instant, cluster.now.instant) = (instant, instant) }
    func pass(milliseconds: UInt64) { advance(to: now + .milliseconds(milliseconds)) }

    /// Lets the cluster run until it is idle.
    func resume() {
        swap(&context.effects, &machine.effects)
        cluster.settle()
    }

    func takeLog() -> [String] { exchange(&context.effects.log, with: []).map(\.message) }

    // MARK: clients

    /// A new connection that has sent these commands.
    @discardableResult func client(_ lines: String..., on listener: ClientListener = .ordinary) -> ClientConnection {
        let connection: ClientConnection = clients.table[cluster.connect(machine, to: listener)]!
        // The first command completes the login.
        send("ECHO x", connection)
        _ = replies(connection)
        for line in lines { send(line, connection) }
        return connection
    }

    func send(_ line: String, _ connection: ClientConnection) {
        Array("\(line)\r\n".utf8).withView { components.commands.dispatcher.bytesArrived(connection.id, $0) }
    }

    /// All replies since the last call, with spaces for line ends.
    func replies(_ connection: ClientConnection) -> String {
        defer { connection.output.consume(connection.output.count) }
        return (cluster.take(connection.id, machine) + connection.output.view.text).split(separator: "\r\n").joined(
            separator: " ")
    }

    /// - Parameter padding: how many bytes to add to the last argument.
    func command(_ line: String, padding: Int = 0) -> (Command, Arguments) {
        var words: [[UInt8]] = line.split(separator: " ").map { Array($0.utf8) }
        words[words.count - 1] += GuestBench.filler(padding)
        let arguments: Arguments = Arguments()
        arguments.replace(with: words)
        return (components.replication.replica.table.command(for: arguments.views)!.takeUnretainedValue(), arguments)
    }

    func request(_ line: String, padding: Int = 0, of connection: ClientConnection) -> Request {
        let (command, arguments): (Command, Arguments) = command(line, padding: padding)
        return Request(command: command, arguments: arguments, item: connection.item(.command))
    }

    static func filler(_ count: Int) -> [UInt8] { Array(String(repeating: "x", count: count).utf8) }

    /// Whether the steps resume the clients that wait for capacity.
    func wakesClients(_ steps: () -> Void) -> Bool {
        clients.table.waitForCapacity(ConnectionID(999))
        steps()
        return clients.table.takeResumable().contains(ConnectionID(999))
    }

    /// Gives a command to the last shard's session, wherever its route leads.
    func forward(_ line: String, from connection: ClientConnection) throws {
        let request: Request = request(line, of: connection)
        switch try session.admit(request, of: connection) {
        case .read: session.read(request, of: connection, options: [], then: nil)
        case .poll: session.poll(request, of: connection)
        case .write: session.write(request, of: connection, then: nil)
        case .wait: Issue.record("\(line) must wait")
        }
    }

    /// Forwards a read whose item has exactly this size.
    func addRead(bytes: Int) {
        let (connection, item): (ClientConnection, ByteBuffer) = (client(), ByteBuffer())
        GuestReads.appendItem(request("GET a", padding: bytes, of: connection), options: [], to: item)
        session.read(request("GET a", padding: 2 * bytes - item.count, of: connection), of: connection, options: [], then: nil)
    }

    // MARK: the other shard's leader

    /// Empties the link, and returns the payloads of one type.
    @discardableResult func sent(_ type: PeerFrameType) -> [[UInt8]] {
        let bytes: ByteBuffer = ByteBuffer()
        link.output.take { bytes.append($0) }
        var (payloads, consumed): ([[UInt8]], Int) = ([], 0)
        while let frame = try? PeerFrame.decode(bytes.view, payloadLimit: .max, consumed: &consumed) {
            if frame.type == type { payloads.append(frame.payload.array) }
            bytes.consume(consumed)
        }
        return payloads
    }

    /// Flushes the session, and returns the internal commands that it sends.
    func proposed() -> [InternalCommand] {
        session.flush()
        return sent(.proposals).flatMap { payload in
            payload.withView { view -> [InternalCommand] in
                var (reader, found): (ByteReader, [UInt8]) = (ByteReader(view.dropFirst(8)), [])
                let arguments: Arguments = Arguments()
                _ = CommandBatch.batchHeader(&reader)
                while let item = CommandBatch.item(&reader, end: view.count - 8, arguments: arguments) {
                    if item.kind == .internalCommand { found.append(arguments[0][0]) }
                }
                return found.compactMap { InternalCommand(rawValue: $0) }
            }
        }
    }

    func receive(_ type: PeerFrameType, _ payload: [UInt8]) {
        ByteBuffer.bytes { output in payload.withView { PeerFrame.encode(type, payload: $0, into: output) } }
            .withView { sharding.frames.bytesArrived(link.id, $0) }
    }

    /// Reports the leader's original status with changes.
    func report(from node: RemoteNode? = nil, _ edit: (inout ShardStatus) -> Void) {
        var status: ShardStatus = status
        edit(&status)
        links.take(status, from: node ?? remote)
    }

    func feed(_ records: [UInt8] = [], applied: UInt64 = 0, gap: Bool = false, continues: Bool = false) {
        session.flush()
        var header: FeedHeader = FeedHeader(
            attachID: session.attachment?.id ?? 0, through: .zero, appliedNumber: applied, appliedMessages: 0)
        (header.followsGap, header.continues) = (gap, continues)
        receive(.guestFeed, ByteBuffer.bytes(header.encode) + records)
    }

    func record(_ kind: FeedRecord.Kind, _ subject: UInt64, detail: UInt64 = 0, _ body: some Sequence<UInt8> = [UInt8]()) {
        feed(
            ByteBuffer.bytes {
                FeedRecord.begin(kind, subject, detail, in: $0)
                $0.append(Array(body))
                FeedRecord.end(0, in: $0)
            })
    }

    /// The number of the session's latest proposal.
    var last: UInt64 { session.queue.nextNumber - 1 }

    func answerRead(_ reply: some Sequence<UInt8>) {
        receive(
            .guestReplies,
            ByteBuffer.bytes { output in
                output.append(integer: session.reads[0].number)
                output.appendWithLength { output.append(Array(reply)) }
            })
    }
}
