import Base
import Database
import RESP
import Structures

/// The parsed arguments of XNACK.
struct StreamReleaseRequest {
    private enum Mode { case silent, fail, fatal }

    private let mode: Mode
    private var retryCount: Int64?
    /// The indexes of the IDs.
    private(set) var ids: Range<Int> = 0..<0
    /// FORCE: whether an entry that is not pending is released too.
    private(set) var forces: Bool = false

    /// Returns nil after replying with an error.
    init?(_ execution: Execution) {
        let word: ByteView = execution.arguments[3]
        if word.equalsIgnoringCase("silent") {
            mode = .silent
        } else if word.equalsIgnoringCase("fail") {
            mode = .fail
        } else if word.equalsIgnoringCase("fatal") {
            mode = .fatal
        } else {
            execution.reply.error("ERR mode must be SILENT, FAIL, or FATAL")
            return nil
        }
        var index: Int = 4
        while index < execution.arguments.count {
            guard let next = parseOption(at: index, execution) else { return nil }
            index = next
        }
        if ids.isEmpty {
            execution.reply.error("ERR syntax error, expected IDS keyword")
            return nil
        }
        for index in ids where execution.streamID(index) == nil { return nil }
    }

    /// Returns the index of the next option, or nil after replying with an error.
    private mutating func parseOption(at index: Int, _ execution: Execution) -> Int? {
        let (word, more): (ByteView, Int) = (execution.arguments[index], execution.arguments.count - 1 - index)
        if word.equalsIgnoringCase("force") {
            forces = true
            return index + 1
        }
        if more > 0 && word.equalsIgnoringCase("ids") {
            let error: StaticString = "ERR numids must be a positive integer"
            guard let count = execution.integerArgument(index + 1, in: 1...Int64(Int32.max), error: error) else { return nil }
            if count < more {
                ids = index + 2..<index + 2 + count
                return ids.upperBound
            }
            execution.reply.error("ERR number of IDs doesn't match numids")
        } else if more > 0 && word.equalsIgnoringCase("retrycount") {
            guard let count = execution.streamInteger(index + 1) else { return nil }
            retryCount = count
            if count >= 0 { return index + 2 }
            execution.reply.error("ERR Invalid RETRYCOUNT value, must be >= 0")
        } else {
            let text: ByteBuffer = ByteBuffer()
            text.append("ERR Unrecognized XNACK option '")
            CommandTable.append(word, max: .max, to: text)
            text.append("'")
            execution.reply.error(text.view)
        }
        return nil
    }

    /// The delivery count of a released entry.
    func deliveryCount(after count: Int64) -> Int64 {
        if let retryCount { return retryCount }
        switch mode {
        case .silent: return count > 0 ? count - 1 : count
        case .fail: return count
        case .fatal: return .max
        }
    }
}
