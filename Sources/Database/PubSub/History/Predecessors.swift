import Base

/// The named subscribers that may still get a late replay, and the older subscriptions of their names that would cause it.
///
/// This is not replicated state. It only tells a subscriber's node for how long to hold newer messages back, and that node has a
/// timeout of its own.
struct Predecessors {
    /// A name with more connections belongs to a pool, whose members don't succeed each other.
    static let connectionsOfNameMax: Int = 4

    private struct Successor {
        let client: ClientReference
        var cohorts: [NamedSubscriptions.Cohort]
    }

    /// By the number of the name.
    private var successors: [UInt64: [Successor]] = [:]

    /// The numbers of the names that have a waiting subscriber, in ascending order.
    var names: [UInt64] { successors.isEmpty ? [] : Array(successors.keys).ordered() }

    /// One cohort of each node is enough, because a connection ends all its subscriptions at once.
    mutating func add(_ cohort: NamedSubscriptions.Cohort, of client: ClientReference) {
        if let place = successors[cohort.name]?.firstIndex(where: { $0.client == client }) {
            successors[cohort.name]?[place].cohorts.removeAll { $0.owner == cohort.owner }
            successors[cohort.name]?[place].cohorts.append(cohort)
        } else {
            successors[cohort.name, default: []].append(Successor(client: client, cohorts: [cohort]))
        }
    }

    /// Forgets the cohorts of a name that will cause no replay. Returns the subscribers that have no others left.
    mutating func settle(name: UInt64, where isSettled: (NamedSubscriptions.Cohort, ClientReference) -> Bool) -> [ClientReference]
    {
        guard var waiting = successors.removeValue(forKey: name) else { return [] }
        for place in waiting.indices {
            let client: ClientReference = waiting[place].client
            waiting[place].cohorts.removeAll { isSettled($0, client) }
        }
        let rest: [Successor] = waiting.filter { !$0.cohorts.isEmpty }
        if !rest.isEmpty { successors[name] = rest }
        return waiting.filter(\.cohorts.isEmpty).map(\.client)
    }

    mutating func remove(_ client: ClientReference, name: UInt64) {
        successors[name]?.removeAll { $0.client == client }
        if successors[name]?.isEmpty == true { successors[name] = nil }
    }
}
