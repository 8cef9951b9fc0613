import Base

/// The subscriptions of named clients, grouped by topic, client name and node incarnation.
///
/// When a named client subscribes or disconnects, the state machine looks up the other subscribers with that name. Thousands of
/// clients may share one name, so each lookup is a search in an ordered set, never a scan. Topic and name numbers differ between
/// nodes; they only separate the groups.
struct NamedSubscriptions {
    /// The subscriptions to one topic by the clients of one name on one incarnation of a node.
    struct Cohort: Comparable {
        let topic: UInt64
        let name: UInt64
        let owner: NodeID
        let incarnation: Incarnation

        static func < (a: Cohort, b: Cohort) -> Bool {
            if a.topic != b.topic { return a.topic < b.topic }
            if a.name != b.name { return a.name < b.name }
            return a.owner != b.owner ? a.owner < b.owner : a.incarnation < b.incarnation
        }
    }

    struct Member: Comparable {
        let cohort: Cohort
        /// The client gets every message after this sequence number.
        let since: UInt64
        let connection: UInt64
        /// The sequence number at which its missed messages were sent; nil if it subscribed by offset, or without a name.
        let sent: UInt64?

        var client: ClientReference {
            ClientReference(owner: cohort.owner, incarnation: cohort.incarnation, connection: connection)
        }

        /// Where the client must resume if it has received everything that was sent up to `seen`. Before it has its replay, that
        /// is still the position that it resumed from.
        func position(having seen: UInt64) -> UInt64 { seen <= sent ?? 0 ? since : seen }

        static func < (a: Member, b: Member) -> Bool {
            if a.cohort != b.cohort { return a.cohort < b.cohort }
            return a.since != b.since ? a.since < b.since : a.connection < b.connection
        }
    }

    private var members: OrderedSet<Member> = OrderedSet()
    /// Members that may not have received their missed messages yet. `deliveredToAll` drops the others as it encounters them.
    private var unconfirmed: OrderedSet<Member> = OrderedSet()

    mutating func insert(_ member: Member) {
        members.insert(member)
        if member.sent != nil { unconfirmed.insert(member) }
    }

    mutating func remove(_ member: Member) {
        check(members.remove(member), "a named client's subscription is indexed")
        unconfirmed.remove(member)
    }

    /// The cohorts with the same topic and name as `member`, sorted by node. A cohort that contains only `member` is left out.
    func cohorts(beside member: Member) -> [Cohort] {
        let start = Cohort(topic: member.cohort.topic, name: member.cohort.name, owner: NodeID(0), incarnation: Incarnation(0))
        var found: [Cohort] = []
        var next = members.first(skipping: { $0.cohort < start })
        while let first = next, first.cohort.topic == start.topic, first.cohort.name == start.name {
            if first == member {
                next = members.first(skipping: { $0 <= member })
            } else {
                found.append(first.cohort)
                next = members.first(skipping: { $0.cohort <= first.cohort })
            }
        }
        return found
    }

    /// The cohort's member with the lowest `since`.
    func first(in cohort: Cohort) -> Member? {
        members.first(skipping: { $0.cohort < cohort }).flatMap { $0.cohort == cohort ? $0 : nil }
    }

    /// The cohort's member with the lowest `since` above `sequence`, excluding `member`.
    func first(in cohort: Cohort, after sequence: UInt64, beside member: Member) -> Member? {
        var found = members.first(skipping: { $0.cohort < cohort || $0.cohort == cohort && $0.since <= sequence })
        if found == member { found = members.first(skipping: { $0 <= member }) }
        return found?.cohort == cohort ? found : nil
    }

    /// The sequence number up to which all members of a cohort have their messages, if their node has delivered everything up to
    /// `sequence`.
    ///
    /// A member whose replay was sent after `sequence` has its messages only up to its `since`. For a given cohort, `sequence`
    /// must never decrease between calls.
    mutating func deliveredToAll(in cohort: Cohort, by sequence: UInt64) -> UInt64 {
        while let first = unconfirmed.first(skipping: { $0.cohort < cohort }), first.cohort == cohort, first.since <= sequence {
            if let sent = first.sent, sent >= sequence { return first.since }
            unconfirmed.remove(first)
        }
        return max(sequence, members.first(skipping: { $0.cohort < cohort })?.since ?? 0)
    }
}
