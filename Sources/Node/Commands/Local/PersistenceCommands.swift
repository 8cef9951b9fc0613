import Base
import Database
import RESP
import Storage

/// SAVE, BGSAVE and LASTSAVE, implemented with this node's state files. Durability does not depend on them, because every
/// acknowledged write is in the log. They only shorten the log, which makes start-up faster.
struct PersistenceCommands: LocalCommandFamily {
    let call: LocalCall
    let store: StateFileStore
    let saver: StateFileSaver

    func run(_ local: LocalCommand) {
        switch local {
        case .save: save()
        case .bgsave: backgroundSave()
        case .bgrewriteaof: rewriteLog()
        case .lastsave: connection.writer.integer(node.lastSaveSeconds)
        default: unreachable("a local command is routed to its own family")
        }
    }

    /// SAVE: replies when a state file of everything applied so far is durable. Only this connection waits.
    private func save() {
        if store.isSavingOnRequest {
            return replyError("ERR Background save already in progress")
        }
        if !store.hasUnsavedEntries {
            saver.noteSaved(at: context.now.wall)
            return connection.writer.ok()
        }
        connection.requests.beginWait(for: .node)
        saver.save(for: connection.id)
    }

    /// BGSAVE: starts a state file.
    private func backgroundSave() {
        let isScheduled = arguments.count == 2 && arguments[1].equalsIgnoringCase("schedule")
        if arguments.count > 2 || (arguments.count == 2 && !isScheduled) { return replyError("ERR syntax error") }
        if isScheduled ? store.isSaving : store.isSavingOnRequest {
            if !isScheduled { return replyError("ERR Background save already in progress") }
            store.scheduleFile()
            return connection.writer.simple("Background saving scheduled")
        }
        beginStateFile()
        connection.writer.simple("Background saving started")
    }

    /// BGREWRITEAOF: also starts a state file, because that is how the log is shortened here.
    private func rewriteLog() {
        if store.isSaving {
            store.scheduleFile()
            return connection.writer.simple("Background append only file rewriting scheduled")
        }
        beginStateFile()
        connection.writer.simple("Background append only file rewriting started")
    }

    /// Starts a state file, unless the newest one is current.
    private func beginStateFile() {
        if store.hasUnsavedEntries {
            store.requestFile()
        } else {
            saver.noteSaved(at: context.now.wall)
        }
    }
}
