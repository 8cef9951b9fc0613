import Base
import Client
import Database
import Glibc
import RESP

/// The Coracle side of a live import. It pipelines numbered batches. When a node fails, it resends the unanswered ones through
/// another node, and the cluster skips those that it has already applied.
final class ImportTarget {
    private static let batchesInFlightMax: Int = 16
    /// Errors for a batch that was not executed. Waiting for memory or disk space saves repeating the initial load.
    private static let temporaryErrors: [String] = ["CLUSTERDOWN ", "LOADING ", "BUSY ", "DISKFULL ", "OOM "]

    /// The time at which to stop retrying.
    var deadline: Instant = .never
    private var servers: [Address]
    private var connection: Connection?
    private let progress: LiveImportProgress
    private let stop: StopSignals
    private let importer: Int64 = Int64.random(in: 1...Int64.max)
    private var lastBatch: Int64 = 0
    private var unanswered: RingBuffer<[UInt8]> = RingBuffer()
    private var unansweredBytes: Int = 0
    private let output: ByteBuffer = ByteBuffer()

    init(_ connection: Connection, others: [Address], progress: LiveImportProgress, stop: StopSignals) {
        servers = [connection.address] + others.filter { $0 != connection.address }
        (self.connection, self.progress, self.stop) = (connection, progress, stop)
        connection.stop = stop
    }

    // MARK: KV.IMPORT

    /// Starts the import, or takes it over from an earlier kvctl.
    ///
    /// - Returns: the stored positions; nil if the import is new, and so the cluster is empty.
    func begin() throws(Failure) -> [String: SourcePosition]? {
        let status: Reply = try ask(["KV.IMPORT", "STATUS"])
        guard let fields = status.elements, fields.count == 6, case .integer(let generation) = fields[3] else {
            throw Failure(
                "can't start a live import, which needs cluster version 5 and an administrator: \(status.text ?? "unexpected reply")"
            )
        }
        if fields[1].text == "failed" { progress.note("starting over after this error: \(fields[5].text ?? "")") }
        let reply: Reply = try ask(["KV.IMPORT", "BEGIN", "\(importer)", "\(generation)"])
        guard !reply.isError, let text = reply.text else {
            // A command that is repeated after a cut-over must not lead the operator to flush production data.
            let hasEnded: Bool = fields[1].text == "inactive" && generation > 0
            let advice: String =
                hasEnded
                ? "An earlier import has ended. If that was a cut-over, the migration is complete: point the applications at Coracle"
                : "Check --server"
            throw Failure("can't start the import: \(reply.text ?? "error"). \(advice)")
        }
        if fields[1].text == "inactive" { return nil }
        guard let positions = SourcePosition.decode(text) else {
            throw Failure("the stored position of the import has an unknown format; use the kvctl that started it")
        }
        return positions
    }

    /// Sends a batch with the position after it, and empties the batch.
    func send(_ batch: ImportBatch, position: String) throws(Failure) {
        lastBatch += 1
        let request: ByteBuffer = ByteBuffer(capacity: batch.commands.count + position.utf8.count + 256)
        let writer: CommandWriter = CommandWriter(request)
        writer.begin(6)
        for word in ["KV.IMPORT", "APPLY", "\(importer)", "\(lastBatch)", position] { writer.argument(text: word) }
        writer.argument(batch.commands.view)
        batch.removeAll()
        let bytes: [UInt8] = request.view.array
        try retrying { (connection: Connection) throws(Failure) in try write(bytes, to: connection) }
        unanswered.append(bytes)
        unansweredBytes += bytes.count
        while unansweredBytes > ImportTarget.batchesInFlightMax * ImportBatch.fullBytes
            || unanswered.count > ImportTarget.batchesInFlightMax
        { try receive() }
    }

    /// Waits until all batches are committed.
    func drain() throws(Failure) { while !unanswered.isEmpty { try receive() } }

    /// Ends the import, so that keys expire again.
    func end() throws(Failure) {
        lastBatch += 1
        try ImportTarget.require(try ask(["KV.IMPORT", "END", "\(importer)", "\(lastBatch)"]))
    }

    private func receive() throws(Failure) {
        let reply: Reply = try retrying { (connection: Connection) throws(Failure) in try self.reply(from: connection) }
        unansweredBytes -= unanswered.popFirst()?.count ?? 0
        try ImportTarget.require(reply)
    }

    private static func require(_ reply: Reply) throws(Failure) {
        guard reply.isError, let error = reply.text else { return }
        if error == "\(ImportState.supersededError)" { throw .superseded }
        if error == "\(ImportState.inactiveError)" { throw .importEnded }
        guard error.hasPrefix("\(ImportState.failurePrefix)") else {
            throw Failure("the cluster refused a batch: \(error)\nFix the cause and run the command again to resume.")
        }
        // The commands that Redis and Valkey replicate when slots move.
        let isResharding: Bool = ["RESTORE-ASKING", "CLUSTER", "TRIMSLOTS"].contains { name in
            error.uppercased().hasPrefix("\(ImportState.failurePrefix)\"\(name)\"".uppercased())
        }
        throw Failure(
            "\(error.dropFirst("ERR ".count))\n"
                + (isResharding ? "Redis Cluster is moving slots. Wait until it has finished" : "Remove the cause")
                + ", then run the command again. It will start with a full sync.")
    }

    // MARK: reading

    func ask(_ command: [String]) throws(Failure) -> Reply { try ask([command.map { Array($0.utf8) }])[0] }

    /// Sends commands that are safe to repeat, after all batches, and returns their replies.
    func ask(_ commands: [[[UInt8]]]) throws(Failure) -> [Reply] {
        try drain()
        return try retrying { (connection: Connection) throws(Failure) -> [Reply] in
            output.removeAll()
            for command in commands { CommandWriter(output).command(command) }
            try connection.send(output, deadline: timeout(for: output.count))
            var replies: [Reply] = []
            for _ in commands { replies.append(try reply(from: connection)) }
            return replies
        }
    }

    // MARK: failover

    /// Resending is safe, so the timeout can be short, except for very large batches.
    private func timeout(for bytes: Int) -> Instant {
        min(deadline, monotonicNow() + .milliseconds(10_000 + UInt64(bytes >> 10)))
    }

    private func write(_ bytes: [UInt8], to connection: Connection) throws(Failure) {
        output.removeAll(keeping: 2 * ImportBatch.fullBytes)
        output.append(bytes)
        try connection.send(output, deadline: timeout(for: bytes.count + unansweredBytes))
    }

    private func reply(from connection: Connection) throws(Failure) -> Reply {
        let reply: Reply = try connection.reply(deadline: timeout(for: unansweredBytes))
        if reply.isError, let text = reply.text, ImportTarget.temporaryErrors.contains(where: text.hasPrefix) {
            throw Failure("\(connection.address): \(text)")
        }
        return reply
    }

    private func retrying<Result>(_ body: (Connection) throws(Failure) -> Result) throws(Failure) -> Result {
        var delay: UInt64 = 25
        while true {
            do throws(Failure) { return try body(try connected()) } catch {
                try stop.check()
                if monotonicNow() >= deadline { throw error }
                progress.problem(error.message)
                connection = nil
                servers.append(servers.removeFirst())
                delay = min(2 * delay, 1000)
                if stop.wait(until: min(deadline, monotonicNow() + .milliseconds(delay))) { throw .stopped }
            }
        }
    }

    private func connected() throws(Failure) -> Connection {
        if let connection { return connection }
        let fresh: Connection = try Connection(to: servers[0]).withLinearizableReads()
        fresh.stop = stop
        for index in 0..<unanswered.count { try write(unanswered[index], to: fresh) }
        connection = fresh
        return fresh
    }
}

extension Failure {
    static let superseded: Failure = Failure("another kvctl has taken over the import")
    static let importEnded: Failure = Failure("the import was ended by a cut-over or by KV.IMPORT END")
}
