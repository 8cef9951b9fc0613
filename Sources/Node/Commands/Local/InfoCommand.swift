import Base
import Database
import RESP

/// INFO. Every field is a real value of this node, or for keys and memory of all shards. Redis fields that do not apply here are omitted, unless clients parse them and
/// a constant is their true value. `InfoSection` defines the fields.
struct InfoCommand: LocalCommandFamily {
    /// The sections that a Sentinel has.
    private static let sentinelSections: [String] = ["server", "clients", "stats", "cpu", "sentinel"]

    let call: LocalCall
    let recorder: CommandRecorder

    func info() {
        let usual = InfoSection.all(of: node).filter { $0.shownBy == .all }.map(\.name)
        var wanted: [String] = []
        for index in 1..<arguments.count {
            let name = arguments[index].text.lowercased()
            switch name {
            case "default": wanted += usual
            case "all", "everything": wanted += InfoSection.all.filter { $0.shownBy != .name }.map(\.name)
            default: wanted.append(name)
            }
        }
        if arguments.count == 1 { wanted = usual }
        connection.mode.note(.info, arguments)
        if connection.listener == .sentinel {
            if usual.allSatisfy(wanted.contains) { wanted.append("sentinel") }
            wanted.removeAll { !Self.sentinelSections.contains($0) }
        } else if connection.mode.fixed != nil {
            wanted.removeAll { $0 == "sentinel" }
        }
        recorder.flush()
        recorder.sampleActivity()
        let source = MetricSource(node, for: connection, coversAllShards: connection.listener != .cluster)
        var text = ""
        for section in InfoSection.all(of: node) where wanted.contains(section.name) {
            if !text.isEmpty { text += "\r\n" }
            text += "# \(section.title)\r\n"
            let isOfReplica: Bool = section.name == InfoSection.replication.name && source.master != nil
            for metric in section.metrics + (isOfReplica ? InfoSection.replicaMetrics : []) {
                metric.forEachField(source) { text += "\($0):\($1)\r\n" }
            }
        }
        text.withUTF8 { connection.writer.verbatim(ByteView(UnsafeRawBufferPointer($0))) }
    }
}
