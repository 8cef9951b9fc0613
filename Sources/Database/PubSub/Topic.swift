import Base

/// What a client can listen to. Raw values are part of the format of stored states.
package enum TopicKind: UInt8, CaseIterable, Sendable {
    /// A channel of PUBLISH, by its name.
    case channel = 1
    /// All channels of PUBLISH that a pattern matches.
    case pattern = 2
    /// A channel of SPUBLISH.
    case shard = 3
}

/// A channel or pattern that somebody listens to.
package final class Topic {
    let kind: TopicKind
    let name: [UInt8]
    let hash: UInt64
    /// Tells it from all others of this index.
    let number: UInt64
    /// Ascending, so that those of one node's run stand together.
    private(set) var listeners: [ClientReference]
    /// Another topic whose name has the same hash.
    var next: Topic?

    init(_ kind: TopicKind, _ name: [UInt8], hash: UInt64, number: UInt64, first: ClientReference) {
        self.kind = kind
        self.name = name
        self.hash = hash
        self.number = number
        listeners = [first]
    }

    private func place(of client: ClientReference) -> Int {
        var (low, high) = (0, listeners.count)
        while low < high {
            let middle = (low + high) / 2
            if listeners[middle] < client { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Whether a client listens.
    package func has(_ client: ClientReference) -> Bool {
        let place = place(of: client)
        return place < listeners.count && listeners[place] == client
    }

    /// False where it is there already.
    func add(_ client: ClientReference) -> Bool {
        let place = place(of: client)
        if place < listeners.count && listeners[place] == client { return false }
        listeners.insert(client, at: place)
        return true
    }

    /// False where it is not there.
    func remove(_ client: ClientReference) -> Bool {
        let place = place(of: client)
        if place == listeners.count || listeners[place] != client { return false }
        listeners.remove(at: place)
        return true
    }

    /// Names each node with a listener once.
    func forEachNode(_ body: (NodeID) -> Void) {
        var start = 0
        while start < listeners.count {
            let owner = listeners[start].owner
            body(owner)
            start = place(of: ClientReference(owner: owner, incarnation: Incarnation(.max), connection: .max))
            if start < listeners.count && listeners[start].owner == owner { start += 1 }
        }
    }

    /// Listeners of all runs of a node.
    func count(of owner: NodeID) -> Int {
        let start = place(of: ClientReference(owner: owner, incarnation: Incarnation(0), connection: 0))
        var end = start
        while end < listeners.count && listeners[end].owner == owner { end += 1 }
        return end - start
    }

    /// Where the listeners of a node's run stand.
    func range(of owner: NodeID, _ incarnation: Incarnation) -> Range<Int> {
        let start = place(of: ClientReference(owner: owner, incarnation: incarnation, connection: 0))
        var end = start
        while end < listeners.count && listeners[end].owner == owner && listeners[end].incarnation == incarnation { end += 1 }
        return start..<end
    }
}
