import Base
import Client
import DistributedSnapshot
import Glibc
import RESP
import Transfer

/// A client for one node's KV.SNAPSHOT commands.
struct SnapshotServer {
    let node: ClusterFile.Node
    /// The cluster ID that the node must have; nil skips the check.
    private let clusterID: String?
    private let stop: StopSignals?
    private var connection: Connection?

    private static let replyTimeout = Nanoseconds.milliseconds(10_000)
    /// The bytes to fetch per request, which is the server's limit.
    private static let chunkBytes = 1 << 20
    /// Further requests in flight, so that the node reads and sends while a chunk is processed, and a round trip costs no time.
    private static let chunksAhead: Int = 4
    /// Attempts to resume a download after the connection breaks. Resuming works because nodes keep the files across restarts.
    private static let attemptsMax = 5

    /// - Parameters:
    ///   - cluster: the cluster that the node must belong to; nil skips the check.
    ///   - stop: cancels any wait on a signal.
    init(_ node: ClusterFile.Node, of cluster: ClusterFile?, stop: StopSignals? = nil) {
        self.node = node
        clusterID = cluster?.clusterID
        self.stop = stop
    }

    /// Sends KV.SNAPSHOT with these arguments.
    ///
    /// - Throws: on a connection failure or an error reply.
    mutating func ask(_ arguments: String...) throws(Failure) -> Reply {
        let reply = try reply(to: ["KV.SNAPSHOT"] + arguments, within: SnapshotServer.replyTimeout)
        if reply.isError { throw Failure("\(node.client): \(reply.text ?? "error")") }
        return reply
    }

    /// Empty if the node does not answer INFO.
    mutating func info() -> ServerInfo {
        let reply: Reply? = try? reply(to: ["INFO", "everything"], within: SnapshotServer.replyTimeout)
        return ServerInfo(reply?.isError == false ? reply?.text ?? "" : "")
    }

    /// The next command opens a new connection.
    mutating func disconnect() { connection = nil }

    private mutating func connected() throws(Failure) -> Connection {
        if let connection { return connection }
        let opened: Connection = try Connection(to: node.client)
        opened.stop = stop
        if let clusterID {
            try Servers.requireNode(of: clusterID, opened, deadline: monotonicNow() + SnapshotServer.replyTimeout)
        }
        connection = opened
        return opened
    }

    private mutating func reply(to arguments: [String], within limit: Nanoseconds) throws(Failure) -> Reply {
        let connection: Connection = try connected()
        do throws(Failure) { return try connection.ask(arguments, deadline: monotonicNow() + limit) } catch {
            self.connection = nil
            throw error
        }
    }

    /// Starts a snapshot and returns its ID.
    mutating func take(strict: Bool, whole: Bool, milliseconds: UInt64?) throws(Failure) -> SnapshotID {
        var arguments = ["KV.SNAPSHOT", "TAKE", strict ? "STRICT" : "CAUSAL"]
        if let milliseconds { arguments += ["TIMEOUT", "\(milliseconds)"] }
        if whole { arguments.append("WHOLE") }
        let reply = try reply(to: arguments, within: SnapshotServer.replyTimeout)
        if reply.isError { throw Failure("\(node.client): \(reply.text ?? "error")") }
        guard let id = reply.text.flatMap({ UInt64($0) }), id > 0 else {
            throw Failure("unexpected reply to KV.SNAPSHOT TAKE from \(node.client); is it a kvd?")
        }
        return SnapshotID(id)
    }

    /// The snapshots that the node knows, oldest first.
    mutating func list() throws(Failure) -> [SnapshotInfo] {
        guard let items = try ask("LIST").elements else {
            throw Failure("unexpected reply to KV.SNAPSHOT LIST from \(node.client); is it a kvd?")
        }
        return items.compactMap { SnapshotInfo($0) }
    }

    /// The node's view of a snapshot; nil if the node does not know it.
    ///
    /// - Parameter limit: the reply timeout, if it differs from the default.
    mutating func status(_ id: SnapshotID, within limit: Nanoseconds? = nil) throws(Failure) -> SnapshotInfo? {
        let reply = try reply(to: ["KV.SNAPSHOT", "STATUS", "\(id)"], within: limit ?? SnapshotServer.replyTimeout)
        // LIST fails too, unless the node only lacks this snapshot.
        if reply.errorCode == .generic { return try list().first { $0.id == "\(id)" } }
        if reply.isError { throw Failure("\(node.client)", reply: reply) }
        guard let info = SnapshotInfo(reply) else {
            throw Failure("unexpected reply to KV.SNAPSHOT STATUS from \(node.client); is it a kvd?")
        }
        return info
    }

    /// Downloads one of the node's snapshot files in chunks.
    ///
    /// - Parameters:
    ///   - kind: "PART", "MANIFEST" or "OUTLINE".
    ///   - start, end: multiples of 4096, for only a range of the file.
    ///   - take: receives each chunk.
    mutating func fetch(
        _ id: SnapshotID, _ kind: String, from start: Int = 0, to end: Int = .max,
        _ take: (ByteView) throws(Failure) -> Void
    ) throws(Failure) {
        var done: Int = start
        var size: Int = start + 1
        var failures = 0
        var requested: Int = start
        // The next command must not get the replies that are left after a failure.
        defer { if done < size { disconnect() } }
        while done < size {
            let reply: Reply
            do throws(Failure) {
                let connection: Connection = try connected()
                let deadline: Instant = monotonicNow() + SnapshotServer.replyTimeout
                while requested < size, requested <= done + SnapshotServer.chunksAhead * SnapshotServer.chunkBytes {
                    let count: Int = min(SnapshotServer.chunkBytes, end - requested)
                    try connection.send(["KV.SNAPSHOT", "FETCH", "\(id)", kind, "\(requested)", "\(count)"], deadline: deadline)
                    requested += count
                }
                reply = try connection.reply(deadline: deadline)
            } catch {
                disconnect()
                requested = done
                failures += 1
                if done == start || failures == SnapshotServer.attemptsMax || error == .stopped { throw error }
                poll(nil, 0, 200)
                continue
            }
            if reply.isError { throw Failure("\(node.client): \(reply.text ?? "error")") }
            guard let parts = reply.elements, parts.count == 2, case .integer(let total) = parts[0],
                case .bulk(let chunk) = parts[1], !chunk.isEmpty, done == start || size == min(Int(total), end),
                chunk.count == min(SnapshotServer.chunkBytes, min(Int(total), end) - done)
            else { throw Failure("unexpected reply to KV.SNAPSHOT FETCH from \(node.client)") }
            size = min(Int(total), end)
            failures = 0
            var problem: Failure?
            chunk.withView { view in do throws(Failure) { try take(view) } catch { problem = error } }
            if let problem { throw problem }
            done += chunk.count
        }
    }
}
