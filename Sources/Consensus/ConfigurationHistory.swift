import Base

/// A configuration and the index of its log entry.
package struct LoggedConfiguration: Equatable, Sendable {
    package var index: LogIndex
    package var configuration: Configuration
    package init(index: LogIndex, configuration: Configuration) {
        self.index = index
        self.configuration = configuration
    }
}

/// The configurations in a log that are still relevant. A member uses the newest one in its log, committed or not (thesis,
/// section 4.1). If an uncommitted entry is truncated, the previous configuration applies again.
struct ConfigurationHistory: Sendable {
    /// Ascending by index. The first one is applied; the later ones may not be.
    private(set) var items: [LoggedConfiguration]

    init(_ first: LoggedConfiguration) { items = [first] }

    var newest: LoggedConfiguration { items[items.count - 1] }

    /// The members of all these configurations except `id`, ascending. A removal that is not applied yet may still be undone.
    func peers(of id: NodeID) -> [NodeID] {
        if items.count == 1 { return items[0].configuration.members.filter { $0 != id } }
        return Configuration.sortedOnce(items.flatMap(\.configuration.members)).filter { $0 != id }
    }

    /// The configuration in effect at `index`, which must not be below the applied index.
    func configuration(at index: LogIndex) -> Configuration {
        (items.last { $0.index <= index } ?? items[0]).configuration
    }

    mutating func append(_ configuration: Configuration, at index: LogIndex) {
        check(index > newest.index, "configurations are added in log order")
        items.append(.init(index: index, configuration: configuration))
    }

    /// Drops the configurations from `index` on, after a log truncation. Returns whether any was dropped.
    mutating func truncate(from index: LogIndex) -> Bool {
        var isChanged = false
        while items.count > 1, newest.index >= index {
            items.removeLast()
            markCoverage("changeUndone")
            isChanged = true
        }
        return isChanged
    }

    /// Drops the configurations that are superseded once `index` is applied. Returns whether any was dropped.
    mutating func dropSuperseded(through index: LogIndex) -> Bool {
        guard items.count > 1, items[1].index <= index else { return false }
        while items.count > 1, items[1].index <= index { items.removeFirst() }
        return true
    }
}
