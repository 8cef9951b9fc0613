import Base
import Consensus
import Database
import DistributedSnapshot
import RESP
import Storage

/// KV.SNAPSHOT: distributed snapshots for operators (docs/design.md, section 7). Every node answers these commands, even without
/// a leader.
struct SnapshotCommands: LocalCommandFamily {
    let call: LocalCall
    let driver: RaftDriver
    let budget: BackgroundBudget
    let snapshots: SnapshotCoordinator
    let archive: SnapshotArchive
    let parts: SnapshotPartWriter
    let downloads: SnapshotDownloads

    func run(_ local: LocalCommand) {
        switch local {
        case .snapshotTake: snapshotTake()
        case .snapshotStatus: snapshotStatus()
        case .snapshotList: snapshotList()
        case .snapshotAbort: snapshotAbort()
        case .snapshotFetch: snapshotFetch()
        case .snapshotRemove: snapshotRemove()
        case .snapshotHelp: CommandHelp.reply("KV.SNAPSHOT", Self.snapshotHelp, connection.writer)
        default: unreachable("a local command is routed to its own family")
        }
    }

    /// KV.SNAPSHOT TAKE [STRICT|CAUSAL] [TIMEOUT milliseconds] [WHOLE]: replies with the id once the snapshot has started. With
    /// WHOLE, a snapshot that would be partial is aborted. Without TIMEOUT, the snapshot waits for every part that makes
    /// progress. The time that may pass without progress grows with the state.
    private func snapshotTake() {
        if context.topology.isSharded && context.id.shard != .first {
            return replyError("ERR only a node of shard 0 can start a snapshot, which then covers all shards; see KV.SHARDS")
        }
        // Its snapshot would displace the backups that the shard needs.
        if node.replica.shardFault != nil { return replyError(node.replica.refusal) }
        guard var request = snapshots.requestForAllNodes else {
            return replyError(ErrorText.unknownShardMembers)
        }
        let writing = budget.duration(stateBytes: snapshots.stateBytesMax)
        request.timeLimit = min(
            context.options.snapshots.timeLimitMax, Nanoseconds(request.timeLimit.rawValue + 4 * writing.rawValue))
        request.waitsForProgress = true
        var index = 2
        while index < arguments.count {
            let word = arguments[index]
            index += 1
            if word.equalsIgnoringCase("strict") {
                request.isStrict = true
            } else if word.equalsIgnoringCase("causal") {
                request.isStrict = false
            } else if word.equalsIgnoringCase("whole") {
                request.allowsPartial = false
            } else if word.equalsIgnoringCase("timeout"), index < arguments.count {
                let limit = context.options.snapshots.timeLimitMax.rawValue / 1_000_000
                guard let milliseconds = parseInteger(arguments[index]), milliseconds > 0, UInt64(milliseconds) <= limit else {
                    return replyError("ERR the timeout of a snapshot is 1 to \(limit) milliseconds")
                }
                request.timeLimit = .milliseconds(UInt64(milliseconds))
                request.waitsForProgress = false
                index += 1
            } else {
                return replyError("ERR syntax error")
            }
        }
        do throws(SnapshotRefusal) {
            // Messages that Raft produced before the state is recorded must precede the markers on the channels.
            driver.drain()
            let id = try snapshots.begin(request)
            context.log(.notice, "snapshot \(id) started, requested by \(connection.address)")
            connection.writer.bulk(text: "\(id)")
        } catch {
            replyError("ERR \(error)")
        }
    }

    /// KV.SNAPSHOT ABORT id.
    private func snapshotAbort() {
        guard let id = snapshotID(arguments[2]) else { return replyError(Self.noSuchSnapshot) }
        if snapshots.abort(id) { return connection.writer.ok() }
        if archive[id] == nil { return replyError(Self.noSuchSnapshot) }
        replyError(
            archive[id]?.outcome == nil
                ? "ERR node \(id.initiator) started this snapshot: only it can abort it" : "ERR the snapshot has finished")
    }

    /// KV.SNAPSHOT LIST: the first fields of STATUS for each snapshot, oldest first.
    private func snapshotList() {
        let items = archive.items.ordered { $0.id < $1.id }
        connection.writer.array(items.count)
        for item in items {
            let fields = summary(of: item)
            connection.writer.map(fields.count)
            for (name, value) in fields { write(name, value) }
        }
    }

    /// KV.SNAPSHOT STATUS id: id, initiator, state, strict, age and this node's part. Once the snapshot is over, the initiator
    /// also reports the parts, the missing nodes, the channels and any contradictions.
    private func snapshotStatus() {
        guard let id = snapshotID(arguments[2]), let item = archive[id] else {
            return replyError(Self.noSuchSnapshot)
        }
        let fields = summary(of: item)
        let writer = connection.writer
        writer.map(fields.count + (item.manifest == nil ? 0 : 4))
        for (name, value) in fields { write(name, value) }
        guard let manifest = item.manifest else { return }
        writer.bulk(text: "parts")
        writer.array(manifest.parts.count)
        for part in manifest.parts { writePart(part) }
        writer.bulk(text: "missing")
        writer.array(manifest.missing.count)
        for missing in manifest.missing {
            writer.map(2)
            write("node", .number(UInt64(missing.node.rawValue)))
            write("reason", .text("\(missing.reason)"))
        }
        writer.bulk(text: "channels")
        writer.array(manifest.channels.count)
        for channel in manifest.channels { writeChannel(channel) }
        writer.bulk(text: "contradictions")
        writer.array(manifest.contradictions.count)
        for contradiction in manifest.contradictions { writer.bulk(text: contradiction) }
    }

    /// KV.SNAPSHOT REMOVE id: deletes this node's files of the snapshot and forgets it.
    private func snapshotRemove() {
        guard let id = snapshotID(arguments[2]), let item = archive[id] else {
            return replyError(Self.noSuchSnapshot)
        }
        if !item.hasEnded || parts.isWriting(id) {
            return replyError("ERR the snapshot is still in progress")
        }
        archive.remove(id)
        connection.writer.ok()
    }

    /// KV.SNAPSHOT FETCH id PART|MANIFEST|OUTLINE offset count: replies with the size of this node's file and up to `count` bytes from
    /// `offset`. Both arguments must be multiples of 4096.
    private func snapshotFetch() {
        guard let id = snapshotID(arguments[2]), let item = archive[id] else {
            return replyError(Self.noSuchSnapshot)
        }
        let isPart = arguments[3].equalsIgnoringCase("part")
        let isOutline: Bool = arguments[3].equalsIgnoringCase("outline")
        if !isPart && !isOutline && !arguments[3].equalsIgnoringCase("manifest") { return replyError("ERR syntax error") }
        guard let size = isPart ? item.partBytes : isOutline ? item.outline?.count : item.manifestBytes else {
            return replyError("ERR this node has no such file of the snapshot")
        }
        let block = LogOptions.blockBytes
        guard let offset = parseInteger(arguments[4]), let count = parseInteger(arguments[5]), offset >= 0, count > 0,
            Int(offset) % block == 0, Int(count) % block == 0, count <= Self.fetchBytesMax, Int(offset) < size
        else {
            return replyError(
                "ERR offset and count must be multiples of \(block), the count at most \(Self.fetchBytesMax), and the offset within the file of \(size) bytes"
            )
        }
        let length: Int = min(Int(count), size - Int(offset))
        if isOutline, let outline = item.outline {
            connection.writer.array(2)
            connection.writer.integer(size)
            return outline.withView { connection.writer.bulk($0.slice(Int(offset), length)) }
        }
        let name = isPart ? SnapshotFile.part(id).name : SnapshotFile.manifest(id).name
        downloads.read(name, offset: Int(offset), count: length, fileBytes: size, for: connection)
    }

    private static let fetchBytesMax: Int64 = 1 << 20

    // MARK: parts of replies

    private enum Value {
        case text(String)
        case number(UInt64)
    }

    private func write(_ name: String, _ value: Value) {
        connection.writer.bulk(text: name)
        switch value {
        case .text(let text): connection.writer.bulk(text: text)
        case .number(let number): connection.writer.integer(Int64(clamping: number))
        }
    }

    private func summary(of item: SnapshotArchive.Item) -> [(String, Value)] {
        let inFlight = item.summary?.incoming.reduce(0) { $0 + $1.inFlight } ?? 0
        let inFlightBytes = item.summary?.incoming.reduce(0) { $0 + $1.inFlightBytes } ?? 0
        let isWriting = archive.jobs.contains { $0.id == item.id }
        return [
            ("id", .text("\(item.id)")),
            ("initiator", .number(UInt64(item.id.initiator.rawValue))),
            ("state", .text(item.outcome.map { "\($0)" } ?? (item.isFromEarlierIncarnation ? "stored" : "open"))),
            ("strict", .number((item.manifest?.isStrict ?? item.summary?.isStrict ?? false) ? 1 : 0)),
            ("recorded-at", .number(item.id.milliseconds)),
            ("part", .text(item.partBytes != nil ? "stored" : isWriting ? "recording" : "none")),
            ("part-bytes", .number(UInt64(item.partBytes ?? 0))),
            ("manifest-bytes", .number(UInt64(item.manifestBytes ?? 0))),
            ("in-flight", .number(inFlight)),
            ("in-flight-bytes", .number(inFlightBytes)),
        ]
    }

    private func writePart(_ part: SnapshotManifest.Part) {
        connection.writer.map(6)
        write("node", .number(UInt64(part.nodeIncarnation.node.rawValue)))
        write("incarnation", .number(part.nodeIncarnation.incarnation.rawValue))
        write("strict", .number(part.summary.isStrict ? 1 : 0))
        write("state-bytes", .number(part.summary.stateBytes))
        write("in-flight", .number(part.summary.incoming.reduce(0) { $0 + $1.inFlight }))
        write("in-flight-bytes", .number(part.summary.incoming.reduce(0) { $0 + $1.inFlightBytes }))
    }

    private func writeChannel(_ channel: SnapshotManifest.Channel) {
        connection.writer.map(8)
        write("from", .number(UInt64(channel.from.node.rawValue)))
        write("to", .number(UInt64(channel.to.rawValue)))
        write("number", .number(channel.number))
        write("delivered", .number(channel.delivered))
        write("in-flight", .number(channel.inFlight))
        write("in-flight-bytes", .number(channel.inFlightBytes))
        write("lost", channel.lost.map { .number($0) } ?? .text("unknown"))
        write("exact", .number(channel.isExact ? 1 : 0))
    }

    private func snapshotID(_ argument: ByteView) -> SnapshotID? {
        guard let number = UInt64(argument.text), number > 0 else { return nil }
        return SnapshotID(number)
    }

    private static let noSuchSnapshot = "ERR no such snapshot is known to this node"

    static let snapshotHelp = [
        "ABORT <id>", "    Abort a snapshot that this node started.",
        "FETCH <id> PART|MANIFEST|OUTLINE <offset> <count>", "    Return a byte range of a snapshot file stored on this node.",
        "LIST", "    List the snapshots known to this node.",
        "LOG <index>", "    Return the first, committed and applied log index, the leader, and committed entries from <index>.",
        "REMOTE <lag> <failure>", "    Used by 'kvctl snapshot schedule'.",
        "REMOVE <id>", "    Delete this node's files of a snapshot.",
        "REPORT <interval> <id> <failure> <archive-lag> <archive-failure>", "    Used by 'kvctl snapshot schedule'.",
        "RETIRE", "    Forget the reports of the backup schedule.",
        "STATUS <id>", "    Return the status of a snapshot on this node.",
        "TAKE [STRICT|CAUSAL] [TIMEOUT <milliseconds>] [WHOLE]",
        "    Begin a snapshot of all nodes. STRICT (the default): a point in real time;",
        "    CAUSAL: replies are not held. WHOLE: abort if a part is missing.",
    ]
}
