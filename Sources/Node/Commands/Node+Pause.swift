import Base
import Database
import RESP

/// CLIENT PAUSE and UNPAUSE: the commands of this node's clients wait.
extension Node {
    /// CLIENT PAUSE milliseconds [WRITE | ALL]: holds the commands of this node's clients. Of two pauses the stricter and the
    /// longer hold.
    func clientPause(_ connection: ClientConnection) {
        var holdsReads = true
        if arguments.count > 4 { return replyError(connection, "ERR syntax error") }
        if arguments.count == 4 {
            if arguments[3].equalsIgnoringCase("write") {
                holdsReads = false
            } else if !arguments[3].equalsIgnoringCase("all") {
                return replyError(connection, "ERR CLIENT PAUSE mode must be WRITE or ALL")
            }
        }
        guard let milliseconds = parseInteger(arguments[2]) else {
            return replyError(connection, "ERR timeout is not an integer or out of range")
        }
        if milliseconds < 0 { return replyError(connection, "ERR timeout is negative") }
        if milliseconds > Int64.max / 1_000_000 { return replyError(connection, "ERR timeout is out of range") }
        let until = now.instant + .milliseconds(UInt64(milliseconds))
        if let before = pause, now.instant < before.until {
            pause = (max(before.until, until), before.holdsReads || holdsReads)
        } else {
            pause = (until, holdsReads)
        }
        connection.writer.ok()
    }

    func clientUnpause(_ connection: ClientConnection) {
        if pause != nil { pause?.until = now.instant }
        isTurnWanted = true
        connection.writer.ok()
    }

    /// Whether a command has to wait for the end of a pause. CLIENT itself never does, so that a pause can be ended.
    func isPaused(_ command: Command) -> Bool {
        guard let pause, now.instant < pause.until else { return false }
        if pause.holdsReads && !command.fullName.hasPrefix("client") { return true }
        return (command.flags.contains(.write) || command.flags.contains(.mayReplicate))
            && !command.categories.contains(.transaction)
            && !group.machine.changesNoData(command, arguments)
    }

    /// Lists a connection whose next command waits for the end of the pause.
    func waitForPause(_ connection: ClientConnection) {
        if !connection.isPaused { paused.append(connection.id) }
        connection.isPaused = true
    }

    /// Lets go on who waited for the end of a pause, when it is there.
    func endPause() {
        guard let pause, now.instant >= pause.until else { return }
        self.pause = nil
        for id in paused { clients[id.rawValue]?.isPaused = false }
        resumable.append(contentsOf: paused)
        paused.removeAll()
        isTurnWanted = isTurnWanted || !resumable.isEmpty
    }
}
