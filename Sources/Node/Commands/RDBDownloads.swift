import Base
import Database
import RESP

/// Serves `redis-cli --rdb` and `--cluster backup`: answers SYNC with an RDB file of a point-in-time view, and then closes the connection.
///
/// The file is encoded one slice per turn, and only while the client keeps reading. So the memory that a download needs is mostly
/// the old values that its view keeps. The download fails if they fill the node's memory, or if the client stops reading.
final class RDBDownloads: NodeComponent {
    /// What a connection has asked for with REPLCONF.
    struct Request: OptionSet {
        let rawValue: UInt8
        /// `capa eof`: the client accepts a file whose size is unknown in advance.
        static let endMark = Request(rawValue: 1)
        /// `rdb-only 1`: the client expects no commands after the file.
        static let fileOnly = Request(rawValue: 2)
        /// `rdb-filter-only functions`.
        static let functionsOnly = Request(rawValue: 4)
    }

    private final class Download {
        let client: ConnectionID
        /// The 40 characters that precede and follow the file.
        let mark: String
        /// Nil until the view opens.
        var view: StateView?
        /// When the client last made room for more output.
        var advancedAt: Instant
        var awaitsOutput: Bool = false

        init(client: ConnectionID, mark: String, now: Instant) { (self.client, self.mark, advancedAt) = (client, mark, now) }
    }

    /// Leaves most of the point-in-time views to state files and snapshots.
    static let downloadsMax: Int = 2
    private static let sliceBytes: Int = 64 << 10
    private static let unsentBytesMax: Int = 512 << 10
    private static let stallSeconds: UInt64 = 60

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let memory: MemoryManager
    private let responder: Responder
    private var downloads: [Download] = []

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ memory: MemoryManager, _ responder: Responder) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.memory = memory
        self.responder = responder
    }

    // MARK: commands

    /// Handles the REPLCONF options that redis-cli sends. Returns false, without a reply, for those of a replica.
    func configure(_ arguments: Arguments, _ connection: ClientConnection) -> Bool {
        if arguments.count < 3 || arguments.count % 2 == 0 { return false }
        var request: Request = connection.rdbRequest
        for index in stride(from: 1, to: arguments.count, by: 2) {
            let (name, value): (ByteView, ByteView) = (arguments[index], arguments[index + 1])
            if name.equalsIgnoringCase("capa") {
                if value.equalsIgnoringCase("eof") { request.insert(.endMark) }
            } else if name.equalsIgnoringCase("rdb-only") && value.equalsIgnoringCase("1") {
                request.insert(.fileOnly)
            } else if name.equalsIgnoringCase("rdb-filter-only") && value.equalsIgnoringCase("functions") {
                request.insert(.functionsOnly)
            } else {
                return false
            }
        }
        connection.rdbRequest = request
        connection.writer.ok()
        return true
    }

    /// Handles SYNC. Returns false, without a reply, if the client wants to be a replica.
    func begin(_ connection: ClientConnection, inTransaction: Bool) -> Bool {
        guard connection.wantsRDBFile else { return false }
        if let error = rejectionReason(connection, inTransaction: inTransaction) {
            clients.replyError(connection, error)
            return true
        }
        var mark: String = ""
        while mark.utf8.count < 40 { mark += String(context.random.next() & 15, radix: 16) }
        downloads.append(Download(client: connection.id, mark: mark, now: context.now.instant))
        connection.requests.beginWait(for: .node)
        context.isTurnWanted = true
        return true
    }

    private func rejectionReason(_ connection: ClientConnection, inTransaction: Bool) -> String? {
        // Push messages would end up inside the file.
        if inTransaction || connection.maySubscribe || connection.isMonitor || connection.tracking != nil {
            return "ERR SYNC needs a connection without MULTI, subscriptions, MONITOR or CLIENT TRACKING"
        }
        if !mayDownload(connection) { return "NOPERM SYNC needs permission to read all keys (%R~*)" }
        if downloads.count < RDBDownloads.downloadsMax { return nil }
        return
            "ERR this node is sending \(RDBDownloads.downloadsMax) RDB files, which is the limit; try later, or use another node"
    }

    private func mayDownload(_ connection: ClientConnection) -> Bool {
        connection.rdbRequest.contains(.functionsOnly)
            || replica.users[id: connection.login.user]?.readsAllKeys == true
    }

    // MARK: sending

    func afterProposing() {
        // A view is opened, encoded and closed only between log entries.
        if downloads.isEmpty || replica.isSuspended { return }
        downloads = downloads.filter { advance($0) }
    }

    var activeDeadline: Instant {
        if downloads.isEmpty || replica.isSuspended { return .never }
        return downloads.reduce(.never) { min($0, $1.advancedAt + .milliseconds(RDBDownloads.stallSeconds * 1000)) }
    }

    var leak: String? { downloads.isEmpty ? nil : "an RDB download" }

    /// Returns whether the download continues.
    private func advance(_ download: Download) -> Bool {
        guard let connection = clients.open(download.client.rawValue) else { return false }
        if let reason = reasonToFail(download) { return fail(download, connection, reason) }
        if download.view == nil && connection.listener != .cluster && !replica.machine.sharding.hasAllKeys {
            return fail(download, connection, "another shard has just taken over some of the keys")
        }
        if connection.output.count >= RDBDownloads.unsentBytesMax {
            if !download.awaitsOutput { clients.awaitOutput(of: connection.id) }
            download.awaitsOutput = true
            return true
        }
        (download.advancedAt, download.awaitsOutput) = (context.now.instant, false)
        if let view = download.view {
            if view.encode(into: connection.output, budgetBytes: RDBDownloads.sliceBytes) { return finish(download, connection) }
        } else {
            let format = RDBViewFormat(of: replica.machine, auxiliaryFields: auxiliaryFields, keepsFieldExpiries: true)
            let hasKeys: Bool = !connection.rdbRequest.contains(.functionsOnly)
            download.view = hasKeys ? replica.machine.openView(as: format) : nil
            if hasKeys && download.view == nil {
                return fail(download, connection, "\(StateMachine.viewsMax) point-in-time views are open, which is the limit")
            }
            connection.output.append(text: "$EOF:\(download.mark)\r\n")
            if !hasKeys {
                format.appendFileWithoutKeys(to: connection.output)
                return finish(download, connection)
            }
        }
        clients.didReply(connection)
        context.isTurnWanted = true
        return true
    }

    private var auxiliaryFields: [(name: String, value: String)] {
        [
            ("redis-ver", RedisVersion.text), ("redis-bits", "64"), ("ctime", "\(context.now.wall.milliseconds / 1000)"),
            ("coracle-index", "\(replica.appliedIndex)"),
        ]
    }

    private func reasonToFail(_ download: Download) -> String? {
        if context.lifecycle.isStopping { return "this node is shutting down" }
        if replica.resync != nil { return "this node is resyncing from the leader" }
        if context.now.instant - download.advancedAt >= .milliseconds(RDBDownloads.stallSeconds * 1000) {
            return "it made no progress for \(RDBDownloads.stallSeconds) s"
        }
        if download.view?.isAbandoned == true { return StateView.abandonedReason }
        // Other views speed up when memory is short, but this one can't go faster than its client.
        let limit: Int = memory.report.limits(data: replica.machine.dataBytes).bufferBytes
        if download.view == nil || memory.report.limitBytes == 0 || replica.machine.bytesHeldForViews <= limit { return nil }
        return "the old values of changed keys need more than \(MemoryBudget.text(limit)), half of the free memory"
    }

    private func finish(_ download: Download, _ connection: ClientConnection) -> Bool {
        responder.endWait(of: connection.id) { $0.output.append(text: download.mark) }
        context.log(.notice, "sent an RDB file to client \(connection.address)", as: .downloadEnded(isComplete: true))
        clients.closeAfterReply(connection)
        return false
    }

    private func fail(_ download: Download, _ connection: ClientConnection, _ reason: String) -> Bool {
        context.log(
            .warning, "the RDB download of client \(connection.address) failed: \(reason)", as: .downloadEnded(isComplete: false))
        if download.view == nil {
            responder.endWait(of: connection.id) { clients.replyError($0, "ERR can't send an RDB file: \(reason)") }
        } else {
            // The missing end mark tells the client that the file is incomplete.
            responder.endWait(of: connection.id) { _ in }
            connection.output.removeAll()
            clients.close(connection, .atOnce)
        }
        return false
    }
}

extension ClientConnection {
    /// Whether its SYNC asks only for a file. `redis-cli --cluster backup` sends no REPLCONF, but a replica always does.
    var wantsRDBFile: Bool { rdbRequest.isSuperset(of: [.endMark, .fileOnly]) || listener == .cluster && rdbRequest.isEmpty }
}
