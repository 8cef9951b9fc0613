import Base
import Database
import RESP

extension ConnectionCommands {
    /// CLIENT UNBLOCK: ends the wait of a connection of the same node. Carried out in the log, as waiting is.
    static func clientUnblock(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count > 4 { return execution.wrongArgumentCount() }
        let isError = arguments.count == 4 && arguments[3].equalsIgnoringCase("error")
        if arguments.count == 4 && !isError && !arguments[3].equalsIgnoringCase("timeout") {
            return execution.reply.error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
        }
        guard let number = parseInteger(arguments[2]) else { return execution.notInteger() }
        var client = execution.item.client
        client.connection = UInt64(bitPattern: number)
        guard let waiter = execution.waiters.waiter(of: client) else { return execution.reply.integer(0) }
        execution.giveUp(waiter) {
            if isError { $0.error("UNBLOCKED client unblocked via CLIENT UNBLOCK") } else { $0.nullArray() }
        }
        execution.observersChanged()
        execution.reply.integer(1)
    }
}
