import Base
import Database
import RESP

/// The frames with which the nodes of different shards explain slowness to each other. Losing one does no harm.
///
///     slowCommand: UInt8 is read | UInt64 subject | UInt64 microseconds | the shortened arguments (`StoredArguments`)
///     linkProbe:   UInt8 is answer | UInt8 probes that follow | UInt64 the prober's time
final class ShardProfiling {
    /// A guest's command.
    enum Subject {
        case write(connection: UInt64)
        /// A read has no connection id. This many unanswered reads of the guest precede it.
        case read(position: Int)
    }

    /// A link with more unsent bytes gets no such frames.
    private static let backlogBytesMax: Int = 1 << 20
    private static let reportBytesMax: Int = 8 << 10

    private let context: NodeContext
    private let links: ShardLinks
    private let clients: ClientTable
    private let log: CommandLog
    private let arguments: Arguments = Arguments()

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientTable, _ log: CommandLog) {
        self.context = context
        links = replication.shardLinks
        self.clients = clients
        self.log = log
    }

    private func link(to node: RemoteNode?) -> PeerLink? {
        guard let node, let link = node.link, link.output.count < ShardProfiling.backlogBytesMax else { return nil }
        return link
    }

    // MARK: slow commands

    /// Tells a guest that its command was slow. The frame precedes the reply on the link.
    func report(_ entry: CommandLog.Entry, _ subject: Subject, to guest: NodeID) {
        guard let link = link(to: links[guest]) else { return }
        links.transport.send(.slowCommand, on: link) { output in
            switch subject {
            case .write(let connection):
                output.append(byte: 0)
                output.append(integer: connection)
            case .read(let position):
                output.append(byte: 1)
                output.append(integer: UInt64(position))
            }
            output.append(integer: UInt64(entry.value))
            output.append(words: entry.words)
        }
    }

    /// Returns false if the frame is malformed.
    func receiveReport(_ payload: ByteView, from shard: ShardID, session: ShardSession?) -> Bool {
        var reader: ByteReader = ByteReader(payload)
        guard payload.count <= ShardProfiling.reportBytesMax, let isRead = reader.integer(UInt8.self),
            let subject = reader.integer(UInt64.self), let microseconds = reader.integer(UInt64.self), microseconds < 1 << 50,
            StoredArguments.read(&reader, into: arguments)
        else { return false }
        guard let threshold = context.configuration.slowTime, .microseconds(microseconds) >= threshold else { return true }
        var connection: ClientConnection? = isRead == 0 ? clients[subject] : nil
        if isRead != 0, let session, subject < session.reads.count {
            connection = clients[session.reads[Int(subject)].connection]
        }
        let entry: CommandLog.Entry = CommandLog.Entry(
            time: context.now, value: Int64(microseconds), words: arguments.copies,
            client: connection.map { CommandLog.Client($0) } ?? CommandLog.Client(of: context.id), shard: shard)
        log.append(entry, to: .slow)
        return true
    }

    // MARK: round trips

    /// The leaders of the other shards, to which this node forwards its commands.
    var leaders: [RemoteNode] { context.topology.isSharded ? links.shards.compactMap(\.leader).filter { $0.link != nil } : [] }

    /// Measures the round trips to those leaders.
    func probeLinks() {
        for link in leaders.compactMap(link) { probe(link, following: UInt8(Peer.roundTripsKept - 1)) }
    }

    private func probe(_ link: PeerLink, following: UInt8) {
        send(isAnswer: false, following: following, time: context.now.instant.nanoseconds, on: link)
    }

    private func send(isAnswer: Bool, following: UInt8, time: UInt64, on link: PeerLink) {
        links.transport.send(.linkProbe, on: link) { output in
            output.append(byte: isAnswer ? 1 : 0)
            output.append(byte: following)
            output.append(integer: time)
        }
    }

    /// Returns false if the frame is malformed.
    func receiveProbe(_ payload: ByteView, from node: RemoteNode, on link: PeerLink) -> Bool {
        var reader: ByteReader = ByteReader(payload)
        guard let isAnswer = reader.integer(UInt8.self), let following = reader.integer(UInt8.self),
            following < Peer.roundTripsKept, let time = reader.integer(UInt64.self)
        else { return false }
        if isAnswer != 0 { node.peer.noteRoundTrip(context.now.instant - Instant(nanoseconds: time)) }
        if link.output.count >= ShardProfiling.backlogBytesMax { return true }
        if isAnswer == 0 {
            send(isAnswer: true, following: following, time: time, on: link)
        } else if following > 0 {
            probe(link, following: following - 1)
        }
        return true
    }
}
