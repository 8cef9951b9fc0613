import Base
import Database
import RESP

/// MONITOR: a connection that is shown every command which this node takes from its clients (Redis, MONITOR). What other nodes take
/// is shown by their monitors.
extension Node {
    func monitor(_ connection: ClientConnection) {
        if !connection.isMonitor {
            connection.isMonitor = true
            monitors.insert(connection.id)
        }
        connection.writer.ok()
    }

    func stopMonitoring(_ connection: ClientConnection) {
        if !connection.isMonitor { return }
        connection.isMonitor = false
        monitors.remove(connection.id)
    }

    /// Shows the command in `arguments` to the monitors. Administrative commands are not shown, nor passwords.
    func feedMonitors(_ command: Command, from connection: ClientConnection) {
        if command.flags.contains(.admin) { return }
        // The flag is for commands that are shown at another time than others; here scripts are shown when they come, like everything.
        if command.flags.contains(.skipMonitor) && !command.categories.contains(.scripting) { return }
        let line = monitorLine(connection.database, connection.address)
        let secrets = Set(secretArguments(command.index, arguments))
        for index in 0..<arguments.count {
            line.append(shown: secrets.contains(index) ? ByteView("(redacted)") : arguments[index])
        }
        showMonitors(line)
    }

    /// Counts a command that a script has called, and shows it to the monitors: `words` are what they see of it.
    func scriptCalled(_ index: Int, _ database: Int, hasFailed: Bool, _ words: ByteView) {
        statistics.commandCounts[index].calls += 1
        if hasFailed { statistics.commandCounts[index].failed += 1 }
        if words.isEmpty { return }
        let line = monitorLine(database, "lua")
        line.append(words)
        showMonitors(line)
    }

    /// The beginning of a line: when, in which database, and by whom.
    private func monitorLine(_ database: Int, _ caller: String) -> ByteBuffer {
        let line = ByteBuffer(capacity: 128)
        let microseconds = String(now.wall.microseconds % 1_000_000)
        line.append(text: "\(now.wall.microseconds / 1_000_000).")
        line.append(text: String(repeating: "0", count: 6 - microseconds.utf8.count) + microseconds)
        line.append(text: " [\(database) \(caller)]")
        return line
    }

    private func showMonitors(_ line: ByteBuffer) {
        for id in monitors {
            guard let monitor = clients[id.rawValue], !monitor.isClosing else { continue }
            monitor.writer.simple(line.view)
            answered(monitor)
            // What others do does not wait for whoever watches. While replies are held it is not the monitor that is slow.
            if monitor.output.count > options.limits.clientOutputBytesMax && !holdsReplies { closeSlowMonitor(monitor) }
        }
    }

    private func closeSlowMonitor(_ monitor: ClientConnection) {
        log(
            .warning,
            "closed client \(monitor.address): it does not read what MONITOR shows; \(monitor.output.count) bytes wait for it, over the limit of \(options.limits.clientOutputBytesMax)"
        )
        statistics.clientsClosedForOutput += 1
        monitor.isClosing = true
        monitor.output.removeAll()
        effects.closeClients.append((monitor.id, afterOutput: false))
    }
}
