import Base
import Client
import RESP

/// The replica's connection to the master of one shard.
final class SourceLink {
    /// The RDB file of a full sync.
    struct FullSync {
        let file: SpoolFile
        /// The position that the file stands for.
        let position: SourcePosition
        var byteCount: Int?
    }

    /// Beyond this much unapplied input, the rest goes into `spool`.
    private static let bufferedBytesMax: Int = 256 << 20
    /// Redis's default `repl-timeout`. An idle master sends PING every 10 s.
    private static let silenceMax: Nanoseconds = .milliseconds(60_000)
    private static let acknowledgementInterval: Nanoseconds = .milliseconds(250)

    let shard: SourceShard
    let name: String
    private(set) var address: Address
    /// The position after the commands that were put into batches; nil if the shard needs a full sync.
    private(set) var position: SourcePosition?
    /// The cluster's shards that are beyond `position`.
    private var leads: ShardLeads = ShardLeads()
    /// The replication ID of the master in whose history `leads` were found.
    private var checkedID: String = ""
    /// Whether the cluster may hold keys of this shard.
    var mayHaveKeys: Bool
    /// `apply` stops at this offset.
    var limit: Int64 = .max
    /// Counts the connections that were given up.
    private(set) var resets: Int = 0
    /// The earliest time for the next connection attempt.
    private(set) var retryTime: Instant = Instant(nanoseconds: 0)
    private(set) var fullSync: FullSync?
    /// Nil without `--skip-unsupported`.
    var skipped: SkippedKeys?
    private(set) var stale: StaleKeys = StaleKeys()

    private let source: RedisSource
    private let progress: LiveImportProgress
    private var stream: Connection?
    /// A second connection, for ordinary commands.
    private var control: Connection?
    private let input: ByteBuffer = ByteBuffer()
    /// The input that follows `input`.
    private var spool: StreamSpool = StreamSpool()
    private let spoolInput: ByteBuffer = ByteBuffer()
    private var parser: ReplicationParser = ReplicationParser()
    private var translator: StreamTranslator?
    private var copier: StaleKeyCopier = StaleKeyCopier()
    /// Whether the input ends in the middle of a command.
    private var needsInput: Bool = true
    private var lastInput: Instant = Instant(nanoseconds: 0)
    private var committedOffset: Int64 = 0
    private var isMasterStopping: Bool = false
    private var lastShutdownCheck: Instant = Instant(nanoseconds: 0)
    private var nextAcknowledgement: Instant = Instant(nanoseconds: 0)

    init(_ master: RedisSource.Master, stored: ImportTarget.Positions?, _ source: RedisSource, _ progress: LiveImportProgress) {
        (shard, name, address) = (master.shard, master.shard.name, master.address)
        mayHaveKeys = stored != nil
        (self.source, self.progress) = (source, progress)
        start(from: stored ?? [])
    }

    /// Sets the position for the next connection. Without one for every shard of the cluster, that needs a full sync.
    func start(from stored: ImportTarget.Positions) {
        let start: (position: SourcePosition, leads: ShardLeads)? = ShardLeads.resuming(stored.map { $0[name] })
        position = start?.position
        leads = start?.leads ?? ShardLeads()
        stale = StaleKeys()
    }

    func forgetPosition() { start(from: []) }

    /// What a shard of the cluster has, once it has applied the batches.
    func position(ofShard number: Int) -> SourcePosition? { (leads[number] ?? position).map(stale.resumable) }

    /// The batches have the effect of every write before this offset.
    var completeOffset: Int64? { position.map { stale.resumable($0).offset } }

    var isConnected: Bool { stream != nil }
    var isFollowing: Bool { translator != nil }
    /// The complete RDB file that waits to be loaded.
    var received: FullSync? { parser.isAtCommands ? fullSync : nil }
    /// Whether there is work that needs no further input.
    var hasWork: Bool {
        let offset: Int64 = position?.offset ?? 0
        return received != nil || isFollowing && (!needsInput && offset < limit || copier.isDue(at: offset))
    }
    /// The socket to wait for; nil while no input is wanted.
    var descriptor: Int32? { wantsInput ? stream?.descriptor : nil }
    private var wantsInput: Bool { fitsInMemory || StreamSpool.hasSpace }
    private var fitsInMemory: Bool { spool.isEmpty && (input.count < SourceLink.bufferedBytesMax || isFollowing && needsInput) }

    // MARK: the connection

    func connect(to address: Address) throws(Failure) {
        reset()
        self.address = address
        let (connection, info) = try source.connect(to: address)
        if !info.isMaster { throw Failure("\(address) is no longer a master") }
        let capabilities: Reply = try connection.ask(
            ["REPLCONF", "capa", "eof", "capa", "psync2"], deadline: RedisSource.deadline)
        if capabilities.isError { throw Failure("\(address) refused REPLCONF: \(capabilities.text ?? "error")") }
        if !info["valkey_version"].isEmpty {
            // Otherwise Valkey 9 uses an RDB version that can't store field TTLs. Valkey 7 answers with an error.
            _ = try connection.ask(["REPLCONF", "version", "9.1.0"], deadline: RedisSource.deadline)
        }
        if !leads.areInHistory(of: info) {
            progress.note("\(address) lacks writes that some shards have imported; replacing all its keys")
            forgetPosition()
        }
        checkedID = info.id
        try connection.send(
            ["PSYNC"] + (position.map { [$0.id, "\($0.offset + 1)"] } ?? ["?", "-1"]), deadline: RedisSource.deadline)
        (stream, lastInput) = (connection, monotonicNow())
    }

    /// Drops the connection and everything that was received after `position`.
    func reset() {
        (stream, control, fullSync, translator) = (nil, nil, nil, nil)
        (parser, needsInput, committedOffset, isMasterStopping) = (ReplicationParser(), true, 0, false)
        input.removeAll()
        spool = StreamSpool()
        copier = StaleKeyCopier()
        resets += 1
        retryTime = monotonicNow() + .milliseconds(250)
    }

    /// Keeps the input, because it may reach further back than the master's backlog.
    private func lost(_ reason: String) {
        stream = nil
        progress.problem(reason)
    }

    /// Reads what has arrived and acknowledges, without waiting. It changes no data, so it may be called during a load.
    func exchange() throws(Failure) {
        for _ in 0..<16 {
            guard let stream, wantsInput else {
                lastInput = monotonicNow()
                break
            }
            let buffer: ByteBuffer = fitsInMemory ? input : spoolInput
            do throws(Failure) { if try !stream.receiveRaw(into: buffer) { break } } catch { lost(error.message) }
            try spool.append(spoolInput.view)
            spoolInput.truncate(to: 0)
            (lastInput, needsInput) = (monotonicNow(), false)
            try synchronize()
        }
        if stream != nil && monotonicNow() > lastInput + SourceLink.silenceMax { lost("\(address) has sent nothing for 60 s") }
        acknowledge()
    }

    /// Notes that the cluster has committed all batches.
    func noteCommitted() {
        guard isFollowing, let offset = completeOffset, offset != committedOffset else { return }
        (committedOffset, nextAcknowledgement) = (offset, monotonicNow())
        acknowledge()
    }

    /// Reports only committed offsets, because WAIT on the master counts this replica. After a diskless sync, the master sends
    /// no commands before the first acknowledgement.
    ///
    /// It reports one byte less, because FAILOVER promotes the first replica that has caught up exactly. WAIT still ends, because it
    /// adds a command to the stream. SHUTDOWN waits for the exact offset.
    private func acknowledge() {
        guard let stream, parser.isAtCommands, monotonicNow() >= nextAcknowledgement else { return }
        nextAcknowledgement = monotonicNow() + SourceLink.acknowledgementInterval
        let offset: Int64 = isMasterStopping ? committedOffset : max(0, committedOffset - 1)
        do throws(Failure) { try stream.send(["REPLCONF", "ACK", "\(offset)"], deadline: RedisSource.deadline) } catch {
            lost(error.message)
        }
    }

    /// Asks once a second while the stream is idle, which it is during a SHUTDOWN.
    func checkForShutdown() {
        guard isConnected, isFollowing, monotonicNow() >= max(lastInput, lastShutdownCheck) + .milliseconds(1000),
            let connection = control.take()
        else { return }
        lastShutdownCheck = monotonicNow()
        // A master that hangs must not hold up the other shards.
        guard let reply = try? connection.ask(["INFO", "server"], deadline: lastShutdownCheck + .milliseconds(200)),
            let info = try? SourceInfo(reply, from: address)
        else { return }
        control = connection
        isMasterStopping = !info["shutdown_in_milliseconds"].isEmpty
    }

    /// Sends commands on the second connection and returns their replies.
    func ask(_ commands: [[[UInt8]]], silenceMax: Nanoseconds = .milliseconds(10_000)) throws(Failure) -> [Reply] {
        let connection: Connection
        if let open = control.take() { connection = open } else { connection = try source.connect(to: address).connection }
        let output: ByteBuffer = ByteBuffer()
        for command in commands { CommandWriter(output).command(command) }
        connection.silenceMax = silenceMax
        try connection.send(output)
        var replies: [Reply] = []
        for _ in commands { replies.append(try connection.reply()) }
        control = connection
        return replies
    }

    func ask(_ command: [String]) throws(Failure) -> Reply { try ask([command.map { Array($0.utf8) }])[0] }

    func info() throws(Failure) -> SourceInfo { try SourceInfo(try ask(["INFO", "replication", "keyspace"]), from: address) }

    // MARK: the stream

    private func next() throws(Failure) -> (event: ReplicationParser.Event, consumed: Int) {
        do throws(Failure) { return try parser.next(in: input.view) } catch { throw Failure("\(address): \(error.message)") }
    }

    /// Handles the input that precedes the commands.
    private func synchronize() throws(Failure) {
        while !parser.isAtCommands {
            let (event, consumed) = try next()
            switch event {
            case .incomplete: return
            case .keepalive, .fileEnds: break
            case .refused(let error):
                let message: String = "\(address) refused PSYNC: \(error)"
                if case let reply = Reply.error(Array(error.utf8)),
                    reply.errorCode == .noPermission || reply.isRedisError(.unknownCommand)
                {
                    throw Failure("\(message). \(RedisSource.scanAdvice)")
                }
                input.removeAll()
                return lost(message)
            case .fullSync(let id, let offset):
                fullSync = FullSync(file: try SpoolFile(), position: SourcePosition(id: id, offset: offset, database: 0))
                let reason: String = position == nil ? "" : ", because its backlog doesn't contain the stored position"
                progress.note("\(address): full sync\(reason)", event: "fullSync")
            case .partialSync(let id):
                guard var resumed = position else { throw Failure("\(address) answered a request for a full sync with CONTINUE") }
                resumed.id = id ?? resumed.id
                if !leads.isEmpty && resumed.id != checkedID {
                    input.removeAll()
                    return lost("\(address) has changed its replication ID")
                }
                leads.adopt(id: resumed.id)
                follow(from: resumed)
                progress.note("\(address): resumed at offset \(resumed.offset)", event: "resumed")
            case .fileBegins(let byteCount): fullSync?.byteCount = byteCount
            case .fileBytes(let bytes): try fullSync?.file.write(bytes)
            case .command: unreachable("commands come after the sync")
            }
            input.consume(consumed)
        }
    }

    /// Starts to apply commands, after a partial sync or after the RDB file was loaded.
    func follow(from start: SourcePosition) {
        (position, translator, fullSync) = (
            start, StreamTranslator(at: start, leads: leads, of: shard, skipped: skipped, stale: stale), nil
        )
    }

    /// Whether `adopt` must precede `apply`. Each new stream needs it, because the last one may have ended inside a transaction.
    var needsIndexes: Bool { shard.providesFunctions && isFollowing && translator?.indexes == nil }

    func adopt(_ indexes: ReplicatedIndexes) { translator?.indexes = indexes }

    /// Reads the next values for `apply`, unless some are waiting.
    func readStaleKeys(for live: LiveImport) throws(Failure) {
        guard isConnected, isFollowing, !stale.isEmpty, copier.mayRead(deadline: live.target.deadline) else { return }
        copier = try copier.reading(from: self, live)
    }

    /// Moves received commands into `batch` until it is full.
    ///
    /// - Returns: a write that the caller must execute before it calls this again.
    func apply(into batch: ImportBatch, _ layout: TargetLayout) throws(Failure) -> StreamTranslator.PendingWrite? {
        guard var translator = translator.take() else { return nil }
        var pending: StreamTranslator.PendingWrite?
        while pending == nil && !batch.isFull {
            if copier.isDue(at: translator.position.offset) {
                try copier.write(at: translator.position.offset, stale, skipped, into: batch, layout)
                continue
            }
            if translator.position.offset >= limit { break }
            let (event, consumed) = try next()
            guard case .command = event else {
                if try spool.take(into: input) { continue }
                needsInput = true
                break
            }
            switch try translator.take(parser.arguments, byteCount: consumed, into: batch, layout) {
            case .taken: break
            case .pending(let write): pending = write
            case .needsFullSync:
                let cause: String = leads.isEmpty ? "was flushed" : "was flushed, or a shard of Coracle has lost writes"
                progress.note("\(address) \(cause); replacing the keys of its slots")
                forgetPosition()
                reset()
                return nil
            }
            input.consume(consumed)
        }
        self.translator = translator
        followTranslator()
        for note in translator.indexes?.takeNotes() ?? [] { progress.note("\(address): \(note)", event: "skippedIndex") }
        for name in skipped?.takeDroppedCommands() ?? [] {
            progress.note(
                "\(address): skipping \(name) of unsupported types", event: "skippedCommand", ["command": name])
        }
        return pending
    }

    /// Notes that the batch has the destination's part of a write.
    func noteWritten(_ pending: StreamTranslator.PendingWrite) {
        translator?.leads.raise([pending.write.destination], to: pending.end)
        followTranslator()
    }

    /// Adds the rest of the write to the batch. The destination must have committed its part.
    func finish(_ pending: StreamTranslator.PendingWrite, into batch: ImportBatch) {
        translator?.finish(pending, into: batch)
        followTranslator()
    }

    private func followTranslator() {
        guard let translator else { return }
        position = translator.position
        leads = translator.leads
    }
}
