import Base
import Database

/// Describes a connection as CLIENT LIST, CLIENT INFO and ACL LOG show it.
final class ClientDescriber {
    private let context: NodeContext
    private let replica: Replica
    private let subscribers: Subscribers

    init(_ context: NodeContext, _ replica: Replica, _ subscribers: Subscribers) {
        self.context = context
        self.replica = replica
        self.subscribers = subscribers
    }

    func userName(of connection: ClientConnection) -> [UInt8] {
        connection.login.claim?.name ?? replica.users[id: connection.login.user]?.name ?? []
    }

    /// The error for a client id that another node assigned; nil for any other id. Nodes can't act on each other's connections.
    func errorForRemoteClient(_ id: UInt64) -> String? {
        let client = ConnectionID(id)
        if context.topology.isSharded, client.shardNumber != context.id.shard.rawValue {
            guard client.shardNumber < context.topology.slots.shardCount else { return nil }
            return "ERR client \(id) is a connection of a node in shard \(client.shardNumber), and this is node \(context.id); "
                + "send the command to that node"
        }
        guard !client.wasAssigned(by: context.id), let owner = replica.raft.configuration.members.first(where: client.wasAssigned)
        else { return nil }
        return "ERR client \(id) is a connection of node \(owner), and this is node \(context.id); send the command to that node"
    }

    /// Only CLIENT LIST has the counts: go-redis before 9.11 rejects them in CLIENT INFO and ACL LOG.
    func describeWithCounts(_ connection: ClientConnection) -> String {
        let counts: LoadSampler.Counts = connection.counts
        return describe(connection) + " tot-net-in=\(counts.bytesIn) tot-net-out=\(counts.bytesOut) tot-cmds=\(counts.commands)"
    }

    func flags(of connection: ClientConnection) -> String {
        let listening = subscribers.counts(of: connection)
        let watched = replica.machine.clients.watchedKeys(of: context.reference(to: connection))
        let marks: String =
            (connection.isMonitor ? "O" : "") + (listening.isEmpty ? "" : "P") + (connection.transaction == nil ? "" : "x")
            + (connection.requests.wait?.isBlocking == true ? "b" : "") + (connection.tracking?.marks ?? "")
            + (watched == nil ? "d" : "")
            + (connection.listener == .unix ? "U" : "") + (connection.isNoEvict ? "e" : "") + (connection.isNoTouch ? "T" : "")
        return marks.isEmpty ? "N" : marks
    }

    func describe(_ connection: ClientConnection) -> String {
        let age = (context.now.instant - connection.openedAt).rawValue / 1_000_000_000
        let idle = (context.now.instant - connection.activity.lastCommandAt).rawValue / 1_000_000_000
        let name = String(decoding: connection.name, as: UTF8.self)
        let user = String(decoding: userName(of: connection), as: UTF8.self)
        let listening = subscribers.counts(of: connection)
        let watched = replica.machine.clients.watchedKeys(of: context.reference(to: connection))
        let flags: String = flags(of: connection)
        return "id=\(connection.id.rawValue) addr=\(connection.address) laddr=\(connection.localAddress) fd=-1 name=\(name)"
            + " age=\(age) idle=\(idle) flags=\(flags) db=\(connection.database) sub=\(listening.channels)"
            + " psub=\(listening.patterns) ssub=\(listening.shards)"
            + " multi=\(connection.transaction?.commands ?? -1) watch=\(watched ?? 0) qbuf=\(connection.input.count) qbuf-free=0"
            + " argv-mem=0 multi-mem=\(connection.transaction?.bytes.count ?? 0) rbs=0 rbp=0 obl=0 oll=0"
            + " omem=\(connection.output.count) tot-mem=\(connection.input.capacity + connection.output.capacity) events=r"
            + " cmd=\(connection.activity.lastCommand?.takeUnretainedValue().fullName ?? "NULL") user=\(user) redir=\(connection.trackingRedirection) resp=\(connection.version == .three ? 3 : 2)"
            + " lib-name=\(String(decoding: connection.libraryName, as: UTF8.self))"
            + " lib-ver=\(String(decoding: connection.libraryVersion, as: UTF8.self))"
    }
}
