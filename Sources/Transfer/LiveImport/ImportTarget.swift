import Base
import Client
import Database
import Glibc
import RESP

/// The Coracle side of a live import. It pipelines numbered batches. When a node fails, it resends the unanswered ones through
/// another node, and the cluster skips those that it has already applied.
final class ImportTarget {
    /// A reply to KV.IMPORT STATUS.
    private struct Status {
        let phase: String
        let generation: Int64
        /// The position, or the error of a failed import.
        let note: String

        var isActive: Bool { phase != "inactive" }
    }

    private static let batchesInFlightMax: Int = 16
    /// Errors for a batch that was not executed. Waiting for memory or disk space saves repeating the initial load.
    private static let temporaryErrors: [String] = ["CLUSTERDOWN ", "LOADING ", "BUSY ", "DISKFULL ", "OOM "]

    /// The time at which to stop retrying.
    var deadline: Instant = .never
    /// Whether this importer has sent KV.IMPORT BEGIN, which may or may not have been executed.
    private(set) var hasBegun: Bool = false
    /// The state before this importer; nil until `inspect` has read it.
    private var earlier: Status?
    private var servers: [Address]
    private var connection: Connection?
    private let progress: LiveImportProgress
    /// Nil once the importer is exiting.
    private var stop: StopSignals?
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

    /// Checks that an import can begin or be taken over, and changes nothing.
    ///
    /// - Returns: the stored positions; nil if the import is new, and so the cluster is empty.
    func inspect() throws(Failure) -> [String: SourcePosition]? {
        let status: Status = try status()
        earlier = status
        if !status.isActive {
            if try hasKeys() { throw refusal("the cluster has keys, and a live import needs an empty cluster") }
            return nil
        }
        if status.phase == "active" { return try ImportTarget.positions(in: status.note) }
        progress.note("starting over after this error: \(status.note)")
        return [:]
    }

    /// Starts the import, which suspends expiry, or takes it over from an earlier kvctl.
    ///
    /// - Returns: the stored positions, which that kvctl may have advanced since `inspect`.
    func begin() throws(Failure) -> [String: SourcePosition] {
        guard let earlier else { unreachable("the cluster is inspected before the import begins") }
        hasBegun = true
        let reply: Reply = try ask(["KV.IMPORT", "BEGIN", "\(importer)", "\(earlier.generation)"])
        if reply.isError && reply.text == "\(ImportState.supersededError)" { throw .superseded }
        guard !reply.isError, let text = reply.text else { throw refusal(reply.text ?? "error") }
        return try ImportTarget.positions(in: text)
    }

    private func status() throws(Failure) -> Status {
        let reply: Reply = try ask(["KV.IMPORT", "STATUS"])
        guard let fields = reply.elements, fields.count == 6, case .integer(let generation) = fields[3] else {
            throw Failure(
                "can't start a live import, which needs cluster version 5 and an administrator: \(reply.text ?? "unexpected reply")"
            )
        }
        return Status(phase: fields[1].text ?? "", generation: generation, note: fields[5].text ?? "")
    }

    /// The replies to DBSIZE in every database.
    func keyCounts() throws(Failure) -> [Reply] {
        let databases: Range<Int> = 0..<ImportCommand.databases
        let commands: [[String]] = databases.flatMap { [["SELECT", "\($0)"], ["DBSIZE"]] }
        let replies: [Reply] = try ask(commands.map { $0.map { Array($0.utf8) } })
        return databases.map { replies[2 * $0 + 1] }
    }

    private func hasKeys() throws(Failure) -> Bool {
        let counts: [Reply] = try keyCounts()
        if let error = counts.first(where: \.isError) { throw Failure("can't count the cluster's keys: \(error.text ?? "")") }
        return counts.contains { $0 != .integer(0) }
    }

    private static func positions(in text: String) throws(Failure) -> [String: SourcePosition] {
        guard let positions = SourcePosition.decode(text) else {
            throw Failure("the stored position of the import has an unknown format; use the kvctl that started it")
        }
        return positions
    }

    private func refusal(_ reason: String) -> Failure {
        // A command that is repeated after a cut-over must not lead the operator to flush production data.
        let hasEnded: Bool = earlier.map { !$0.isActive && $0.generation > 0 } ?? false
        let advice: String =
            hasEnded
            ? "An earlier import has ended. If that was a cut-over, the migration is complete: point the applications at Coracle. "
                + "If you have rolled back to Redis since, Coracle's data is out of date: import into an empty cluster"
            : "Check --server"
        return Failure("can't start the import: \(reason). \(advice)")
    }

    /// Sends a batch with the position after it, and empties the batch.
    func send(_ batch: ImportBatch, position: String) throws(Failure) {
        check(hasBegun, "an import begins before its first batch")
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

    // MARK: exiting

    /// Call it at every exit but a completed cut-over. It describes the state that remains in the cluster.
    func leave() -> String {
        let advice: String =
            "Run the command again to resume, or end the import with 'kvctl --server \(servers[0]) kv.import end'."
        if !hasBegun {
            let other: String = " An earlier import is still active, so keys in Coracle don't expire. \(advice)"
            return "Nothing was changed in Coracle." + (earlier?.isActive == true ? other : "")
        }
        // The connection may be in the middle of a command, and a pending signal would cancel every wait.
        connection = nil
        stop = nil
        unanswered = RingBuffer()
        unansweredBytes = 0
        deadline = monotonicNow() + .milliseconds(5000)
        do throws(Failure) {
            let status: Status = try status()
            if !status.isActive { return "No import is active, so keys in Coracle expire normally. Imported keys remain." }
            if status.generation != earlier.map({ $0.generation &+ 1 }) {
                return "The import is still active, so keys in Coracle don't expire until it ends."
            }
            if try withdraw(status) { return "No key was imported, so the import was ended. Keys in Coracle expire normally." }
            return "The import is still active, so keys in Coracle don't expire. \(advice)"
        } catch {
            return "The import may still be active, and then keys in Coracle don't expire (\(error.message)). \(advice)"
        }
    }

    /// Ends an import that this run has started, if it has stored neither a key nor a position.
    private func withdraw(_ status: Status) throws(Failure) -> Bool {
        let hasPosition: Bool = status.phase == "active" && SourcePosition.decode(status.note)?.isEmpty != true
        guard earlier?.isActive == false, !hasPosition, try !hasKeys() else { return false }
        // A new id locks out the batches that are still in flight. Unlike a plain END, it can't end another kvctl's import.
        let closer: Int64 = Int64.random(in: 1...Int64.max)
        guard try !ask(["KV.IMPORT", "BEGIN", "\(closer)", "\(status.generation)"]).isError, try !hasKeys() else { return false }
        return try !ask(["KV.IMPORT", "END", "\(closer)", "1"]).isError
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
                try stop?.check()
                if monotonicNow() >= deadline { throw error }
                progress.problem(error.message)
                connection = nil
                servers.append(servers.removeFirst())
                delay = min(2 * delay, 1000)
                if stop == nil { poll(nil, 0, Int32(delay)) }
                if stop?.wait(until: min(deadline, monotonicNow() + .milliseconds(delay))) == true { throw .stopped }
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
