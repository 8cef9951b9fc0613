import Base
import Database
import RESP

/// KV.CONSISTENCY [DEFAULT | LINEARIZABLE | LEASE | LOCAL [max-staleness-ms]]
struct ConsistencyCommand: LocalCommandFamily {
    let call: LocalCall

    func run() {
        if arguments.count == 1 { return describe() }
        let consistency: ReadConsistency? = ReadConsistency.allCases.first { arguments[1].equalsIgnoringCase($0.name) }
        guard consistency != nil || arguments[1].equalsIgnoringCase("default"), arguments.count <= (consistency == .local ? 3 : 2)
        else { return replyError("ERR syntax error: use DEFAULT, LINEARIZABLE, LEASE or LOCAL [max-staleness-ms]") }
        var staleness: Int?
        if arguments.count == 3 {
            let range: ClosedRange<Int64> = ReadParameters.stalenessMillisecondsRange
            guard let value = parseInteger(arguments[2]), range.contains(value) else {
                return replyError("ERR max-staleness-ms must be an integer from \(range.lowerBound) to \(range.upperBound)")
            }
            staleness = Int(value)
        }
        connection.readMode.consistency = consistency
        connection.readMode.stalenessMilliseconds = staleness
        connection.writer.ok()
    }

    /// Replies with the settings that the connection's next read would get.
    private func describe() {
        let (mode, defaults, writer) = (connection.readMode, machine.readParameters, connection.writer)
        writer.map(3)
        writer.bulk("mode")
        writer.bulk(ByteView((mode.consistency ?? defaults.consistency).name))
        writer.bulk("max-staleness-ms")
        writer.integer(Int64(mode.stalenessMilliseconds ?? defaults.stalenessMilliseconds))
        writer.bulk("source")
        writer.bulk(text: mode.consistency == nil ? "cluster" : "connection")
    }
}
