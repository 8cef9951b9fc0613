import Base
import Database
import RESP

/// Clients that read more slowly than they ask.
///
/// The node works ahead of a client by about `clientAheadBytesMax`, so that one client's replies neither fill the memory nor keep others
/// waiting. Whoever has more than that waiting for it is *behind* until all of it has left, which the driver reports
/// (`NodeEffects.awaitOutput`, `NodeEvent.clientOutputLeft`). For a client that is behind:
///
/// - reads that were taken already are postponed, and served when it has read;
/// - a command that may reply with stored data waits in its input;
/// - a write that replies in a few bytes goes on, up to the limit on output: programs send millions of them and read nothing.
///
/// What went into the log is executed and its reply is written, whatever has become of the client meanwhile. So such a command
/// goes ahead of unanswered ones only while the replies to be expected are small (`fitsAhead`). No reply of an executed command is
/// thrown away.
extension Node {
    /// Commands that go through the log ahead of their replies without a look at what these may be.
    private static let unseenAheadMax = 16
    /// Output memory that is kept for a client's next replies.
    private static let outputBytesKept = 16 << 20

    /// A reply was written: the connection has output in this turn.
    func answered(_ connection: ClientConnection) {
        if !connection.isListedForOutput {
            connection.isListedForOutput = true
            effects.clientOutput.append(connection.id)
        }
        if connection.output.count > options.limits.clientAheadBytesMax && !connection.isBehind { fallBehind(connection) }
    }

    /// More replies wait for the client than the node works ahead by.
    func fallBehind(_ connection: ClientConnection) {
        connection.isBehind = true
        memory.noteUnsent(connection.output.count, of: connection.id)
        awaitedOutput.append(connection.id)
        regulateReading(connection)
    }

    /// Replies of a client have left that this node waits for: those that hand something over, or all.
    func clientOutputLeft(_ id: ConnectionID) {
        guard let connection = clients[id.rawValue], !connection.isClosing else { return }
        confirmHandovers(connection)
        // There is more to wait for, or replies are held and the driver did not see them.
        if !connection.output.isEmpty { return awaitedOutput.append(id) }
        if connection.awaitsReader {
            resumable.append(id)
            isTurnWanted = true
        }
        if !connection.isBehind { return }
        connection.isBehind = false
        memory.noteUnsent(nil, of: id)
        servePostponed(connection)
        regulateReading(connection)
        if connection.output.isEmpty && connection.output.capacity > Node.outputBytesKept { connection.output.removeAll() }
    }

    /// Whether the command in `arguments` waits until its client, which is behind, has read.
    func mustWaitForReader(_ connection: ClientConnection, _ resolution: CommandResolution) -> Bool {
        check(connection.isBehind, "only who is behind waits for itself")
        if connection.output.count > options.limits.clientOutputBytesMax { return true }
        guard case .command(let command) = resolution, command.scope(of: arguments) == .write else { return true }
        return repliesWithData(command)
    }

    /// Whether the command in `arguments` may go through the log behind others of its connection that are unanswered.
    @inline(__always)
    func fitsAhead(_ connection: ClientConnection, _ command: Command) -> Bool {
        if connection.proposalsInFlight == 0 { return true }
        if connection.proposalsInFlight < Node.unseenAheadMax && connection.usualReplyBytes == 0 { return true }
        return !repliesWithData(command) || expects(arguments, connection, database: connection.database)
    }

    /// Whether a transaction may, that is likely to reply with so much stored data; nil: with none.
    func fitsAhead(_ connection: ClientConnection, expectedBytes: Int?) -> Bool {
        guard let expectedBytes, connection.proposalsInFlight > 0 else { return true }
        if connection.proposalsInFlight < Node.unseenAheadMax && connection.usualReplyBytes == 0 { return true }
        connection.expectedBytes += max(expectedBytes, connection.usualReplyBytes)
        return connection.expectedBytes <= options.limits.clientAheadBytesMax
    }

    /// Whether reads of a connection may be turned into commands of the log, all of them, which is then done at once.
    func fitAhead(_ reads: [ReadQueue.Read], _ connection: ClientConnection, of batch: ReadQueue.Batch) -> Bool {
        if reads.count < Node.unseenAheadMax && connection.usualReplyBytes == 0 { return true }
        return reads.allSatisfy { read in
            group.decodeArguments(read, batch.bytes.view)
            return expects(readArguments, connection, database: read.database)
        }
    }

    /// Whether what the command is likely to reply with fits too. The state tells the length of a string and the average element
    /// of a collection; the connection's last replies tell of commands that reply with many.
    private func expects(_ arguments: Arguments, _ connection: ClientConnection, database: Int) -> Bool {
        connection.expectedBytes += max(expectedReply(arguments, database), connection.usualReplyBytes)
        return connection.expectedBytes <= options.limits.clientAheadBytesMax
    }

    /// What a command replies with by what is stored at its first key.
    func expectedReply(_ arguments: Arguments, _ database: Int) -> Int {
        arguments.count > 1 ? group.machine.usualBytes(of: arguments[1], in: database) : 0
    }

    /// Notes how long a reply was.
    @inline(__always)
    func noteReply(_ connection: ClientConnection, bytes: Int) {
        if bytes < Node.largeReplyBytes && connection.usualReplyBytes == 0 { return }
        // Small ones let a large one be forgotten, but not at once.
        let faded = connection.usualReplyBytes - connection.usualReplyBytes / 8
        connection.usualReplyBytes = max(bytes, faded < Node.largeReplyBytes ? 0 : faded)
        if connection.usualReplyBytes < Node.largeReplyBytes { connection.usualReplyBytes = 0 }
    }

    private static let largeReplyBytes = 16 << 10

    // MARK: reads

    /// Keeps a confirmed read until its client has read.
    func postpone(_ connection: ClientConnection, database: Int, of batch: ReadQueue.Batch) {
        let waiting = connection.postponed ?? ReadQueue.Batch()
        if waiting.reads.isEmpty { waiting.since = batch.since }
        waiting.append(readArguments, connection: connection.id, database: database)
        waiting.wall = batch.wall
        connection.postponed = waiting
    }

    /// Serves what was postponed, until the client is behind again.
    func servePostponed(_ connection: ClientConnection) {
        guard let waiting = connection.postponed else { return }
        while waiting.served < waiting.reads.count && !connection.isBehind {
            let read = waiting.reads[waiting.served]
            let isRefused = read.isRefused || group.refusesBehindScript
            if group.owesScriptReply(connection) || group.holdsBackReads && !isRefused {
                return group.awaitScript(connection)
            }
            waiting.served += 1
            if isRefused {
                group.refuseRead(connection, read.isRefused ? waiting.refusal : group.refusalOfReads)
                continue
            }
            group.decodeArguments(read, waiting.bytes.view)
            group.serve(connection, database: read.database, of: waiting)
        }
        if waiting.served < waiting.reads.count { return }
        // Later reads stay behind a script that went into the log.
        if connection.proposalsInFlight > 0 && connection.readsInFlight > 0 { return group.awaitScript(connection) }
        connection.postponed = nil
    }

    // MARK: which commands

    /// Whether the command in `arguments` may reply with what is stored, and so at any length.
    func repliesWithData(_ command: Command) -> Bool {
        switch dataReplies[command.index] {
        case .never: false
        case .always: true
        case .withGet: (3..<max(3, arguments.count)).contains { arguments[$0].equalsIgnoringCase("get") }
        }
    }
}

/// Whether a command replies with what is stored.
enum DataReply {
    case never, always
    /// With the word GET among its options.
    case withGet

    /// Writes that do. Reads all count as such.
    static let writes: Set<String> = [
        "blmove", "blmpop", "blpop", "brpop", "brpoplpush", "bzmpop", "bzpopmax", "bzpopmin", "eval", "eval_ro",
        "evalsha", "fcall",
        "getdel", "getex", "getset", "kv.once", "lmove", "lmpop", "lpop", "rpop", "rpoplpush", "spop", "xautoclaim", "xclaim",
        "xread", "xreadgroup", "zmpop", "zpopmax", "zpopmin",
    ]

    /// For each `Command.index` of `table`.
    static func map(_ table: CommandTable) -> [DataReply] {
        var map = [DataReply](repeating: .never, count: table.indexCount)
        for command in table.commands {
            for one in [command] + command.subcommands {
                if one.fullName == "set" {
                    map[one.index] = .withGet
                } else if one.scope == .read || writes.contains(one.fullName) {
                    map[one.index] = .always
                }
            }
        }
        return map
    }
}
