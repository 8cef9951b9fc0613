import Base

/// `sentinel-master-names`: the master names under which Sentinel clients find the cluster. Other names get no answer, because
/// two data sets that a client keeps apart by name would otherwise be merged.
package enum SentinelNames {
    package static let parameter: StaticString = "sentinel-master-names"
    /// The default: the name used in Redis's examples.
    package static let first: [String] = ["mymaster"]
    private static let namesMax = 16
    private static let bytesMax = 1024
    package static let rejectionReason =
        "sentinel-master-names has 1 to \(namesMax) names of printable characters, and at most \(bytesMax) bytes"

    /// Parses the space-separated names; nil if they are invalid.
    package static func names(_ text: ByteView) -> [String]? {
        if text.count > bytesMax || !text.array.allSatisfy({ $0 >= 0x20 && $0 < 0x7F }) { return nil }
        let names = text.text.split(separator: " ").map(String.init)
        return names.isEmpty || names.count > namesMax ? nil : names
    }
}

extension Execution {
    /// Sets the names from a space-separated list.
    package func setSentinelNames(_ text: ByteView) {
        let names = SentinelNames.names(text) ?? SentinelNames.first
        if names == SentinelNames.first {
            removeSystemKey(.sentinelNames, .empty)
        } else {
            setSystemKey(.sentinelNames, .empty, text)
        }
        configuration.setSentinelNames(names)
    }
}

/// A single system key, present only if the names differ from the default.
struct SentinelNameSystemTable: SystemTable {
    static let kind = SystemKeyKind.sentinelNames

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && SentinelNames.names(value) != nil
    }

    static func index(_ execution: Execution) {
        execution.configuration.setSentinelNames(
            execution.systemValue(kind, .empty).flatMap(SentinelNames.names) ?? SentinelNames.first)
    }
}

extension StateMachine {
    /// The master names under which Sentinel clients find the cluster.
    package var sentinelNames: [String] { execution.configuration.sentinelNames }
}
