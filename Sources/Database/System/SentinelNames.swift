import Base

/// `sentinel-master-names`: the names by which clients of Sentinel know the cluster. They are told nothing under another name, as two sets of data that such
/// clients keep apart by names would become one.
package enum SentinelNames {
    package static let parameter: StaticString = "sentinel-master-names"
    /// Until somebody sets others: the name of Redis's own examples.
    static let first = ["mymaster"]
    private static let namesMax = 16
    private static let bytesMax = 1024
    package static let objection =
        "sentinel-master-names has 1 to \(namesMax) names of printable characters, and at most \(bytesMax) bytes"

    /// The names, which stand between blanks; nil where they are none.
    package static func names(_ text: ByteView) -> [String]? {
        if text.count > bytesMax || !text.array.allSatisfy({ $0 >= 0x20 && $0 < 0x7F }) { return nil }
        let names = text.text.split(separator: " ").map(String.init)
        return names.isEmpty || names.count > namesMax ? nil : names
    }
}

extension Execution {
    /// Sets the names that a text has.
    package func setSentinelNames(_ text: ByteView) {
        let names = SentinelNames.names(text) ?? SentinelNames.first
        if names == SentinelNames.first {
            removeRecord(.sentinelNames, .empty)
        } else {
            setRecord(.sentinelNames, .empty, text)
        }
        sentinelNames = names
    }
}

/// One record, where the names are not the first ones.
struct SentinelNameRecords: SystemTable {
    static let kind = SystemRecordKind.sentinelNames

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && SentinelNames.names(value) != nil
    }

    static func index(_ execution: Execution) {
        execution.sentinelNames = execution.record(kind, .empty).flatMap(SentinelNames.names) ?? SentinelNames.first
    }
}

extension StateMachine {
    /// By which names clients of Sentinel know the cluster.
    package var sentinelNames: [String] { execution.sentinelNames }
}
