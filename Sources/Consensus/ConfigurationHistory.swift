import Base

/// A configuration, and the entry that made it so.
package struct LoggedConfiguration: Equatable, Sendable {
    package var index: LogIndex
    package var configuration: Configuration
    package init(index: LogIndex, configuration: Configuration) {
        self.index = index
        self.configuration = configuration
    }
}

/// The configurations of a log that still matter. A member goes by the newest one that its log holds, committed or not (thesis, section 4.1).
/// An entry that is not committed may be cut off again, and then the one before it counts.
struct ConfigurationHistory: Sendable {
    /// Ascending. The first one is applied; those behind it may not be.
    private(set) var items: [LoggedConfiguration]

    init(_ first: LoggedConfiguration) { items = [first] }

    var newest: LoggedConfiguration { items[items.count - 1] }

    /// Everybody in any of them, ascending, but for `id`: a removal that is not applied may be undone.
    func peers(of id: NodeID) -> [NodeID] {
        if items.count == 1 { return items[0].configuration.members.filter { $0 != id } }
        return Configuration.sortedOnce(items.flatMap(\.configuration.members)).filter { $0 != id }
    }

    /// What holds at `index`, which is not before what was applied last.
    func configuration(at index: LogIndex) -> Configuration {
        (items.last { $0.index <= index } ?? items[0]).configuration
    }

    mutating func append(_ configuration: Configuration, at index: LogIndex) {
        check(index > newest.index, "configurations come in the order of the log")
        items.append(.init(index: index, configuration: configuration))
    }

    /// The log is cut back from `index` on. True when that undoes a configuration.
    mutating func cut(from index: LogIndex) -> Bool {
        var isChanged = false
        while items.count > 1, newest.index >= index {
            items.removeLast()
            meets("changeUndone")
            isChanged = true
        }
        return isChanged
    }

    /// Everything through `index` is applied. True when a configuration matters no more.
    mutating func settle(through index: LogIndex) -> Bool {
        guard items.count > 1, items[1].index <= index else { return false }
        while items.count > 1, items[1].index <= index { items.removeFirst() }
        return true
    }
}
