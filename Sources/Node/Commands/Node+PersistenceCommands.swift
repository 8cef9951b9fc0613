import Base
import Database
import RESP
import Storage

/// SAVE, BGSAVE and LASTSAVE, in terms of this node's state files. Nothing depends on them: every acknowledged write is in the log.
/// What they are good for is a shorter log, and so a quicker start.
extension Node {
    /// Answers when a state file of everything applied by now is durable. Only this connection waits.
    func save(_ connection: ClientConnection) {
        if group.files.writing != nil || group.files.isWanted {
            return replyError(connection, "ERR Background save already in progress")
        }
        if group.machine.appliedIndex <= group.files.newest?.index ?? .zero {
            group.files.savedAt = now.wall
            return connection.writer.ok()
        }
        connection.waiting = .stateFile
        group.files.waitingForSave.append(connection.id)
        wantStateFile()
    }

    /// Begins a state file.
    func backgroundSave(_ connection: ClientConnection) {
        let isScheduled = arguments.count == 2 && arguments[1].equalsIgnoringCase("schedule")
        if arguments.count > 2 || (arguments.count == 2 && !isScheduled) { return replyError(connection, "ERR syntax error") }
        if group.files.writing != nil || group.files.isWanted {
            if !isScheduled { return replyError(connection, "ERR Background save already in progress") }
            group.files.isWanted = true
            return reply("Background saving scheduled", to: connection)
        }
        beginStateFile()
        connection.writer.simple("Background saving started")
    }

    /// BGREWRITEAOF: what shortens a log here is a state file.
    func rewriteLog(_ connection: ClientConnection) {
        if group.files.writing != nil || group.files.isWanted {
            group.files.isWanted = true
            return connection.writer.simple("Background append only file rewriting scheduled")
        }
        beginStateFile()
        connection.writer.simple("Background append only file rewriting started")
    }

    /// Begins a state file, where there is something that the newest one does not have.
    private func beginStateFile() {
        if group.machine.appliedIndex > group.files.newest?.index ?? .zero {
            wantStateFile()
        } else {
            group.files.savedAt = now.wall
        }
    }

    func wantStateFile() {
        group.files.isWanted = true
        // Somebody asks for it: not only after the pause that follows a failure.
        group.files.retryAt = now.instant
        isTurnWanted = true
    }

    /// When the newest state file was written, in seconds since 1970; when the node was started, if there is none.
    func lastSave(_ connection: ClientConnection) { connection.writer.integer(lastSaveSeconds) }

    var lastSaveSeconds: Int64 { group.files.savedAt.milliseconds / 1000 }

    func saved(_ took: Nanoseconds) {
        group.files.savedAt = now.wall
        group.files.lastSucceeded = true
        group.files.lastDuration = took
        group.files.saves += 1
        answerSave { $0.writer.ok() }
    }

    func saveFailed(_ reason: String) {
        group.files.lastSucceeded = false
        answerSave { replyError($0, "ERR the state file could not be written: \(reason)") }
    }

    /// What an operator must know of what this node keeps, for INFO and KV.STATUS; empty where all is well.
    var storageWarning: String {
        [
            divergenceWarning,
            group.digests.conflict,
            group.files.logDamage.map { "a part of the log can't be read: \($0)" },
            group.lacksFileForLog
                ? "the state file that the log begins behind is damaged; don't stop the node before there is another" : nil,
            group.files.failure.map { "the last state file was given up: \($0)" },
            clockWarning,
            room.standing == .none ? "the node stands still, as its log has no room" : nil,
            room.standing == .enough
                ? nil
                : "the disk has \(room.free >> 20) MiB left, and this node keeps back \((keptBack(on: room) >> 20) + 1) MiB"
                    + (refusedForRoom == .nothing ? "" : "; writes are refused until there is room"),
        ]
        .compactMap { $0 }.joined(separator: "; ")
    }

    var divergenceWarning: String? { group.resync?.divergence.map { "this node's data has diverged and is resyncing: \($0)" } }

    func answerSave(_ body: (ClientConnection) -> Void) {
        let waiting = group.files.waitingForSave
        group.files.waitingForSave.removeAll()
        for id in waiting {
            guard let connection = clients[id.rawValue] else { continue }
            body(connection)
            connection.waiting = nil
            noteOwed(connection)
            answered(connection)
            resumeWhenIdle(connection)
        }
    }
}
