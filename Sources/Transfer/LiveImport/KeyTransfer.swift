import Base
import Database
import RESP

/// The destination of RENAME, RENAMENX, COPY or MOVE, which work on a key of any type.
struct KeyTransfer {
    let destination: [UInt8]
    let database: Int
    /// Whether the command fails if its source is absent.
    let isRename: Bool

    /// Nil for another command, and for one that changes nothing.
    init?(_ command: Command, _ arguments: Arguments, in selected: Int) {
        var number: Int64? = Int64(selected)
        switch command.name {
        case "rename", "renamenx": break
        case "move": number = parseInteger(arguments[2])
        case "copy":
            for index in 3..<max(3, arguments.count - 1) where arguments[index].equalsIgnoringCase("db") {
                number = parseInteger(arguments[index + 1])
            }
        default: return nil
        }
        destination = arguments[command.name == "move" ? 1 : 2].array
        guard let number, number != Int64(selected) || !arguments[1].equals(arguments[2]) else { return nil }
        database = Int(number)
        isRename = command.name.hasPrefix("rename")
    }
}
