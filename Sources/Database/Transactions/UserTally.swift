import Base

/// How much of one resource, such as replies or bytes, each user of KV.ONCE holds.
struct UserTally {
    private struct Holder: Comparable {
        let amount: Int
        let user: UInt64

        static func < (a: Holder, b: Holder) -> Bool { a.amount != b.amount ? a.amount < b.amount : a.user < b.user }
    }

    private var amounts: [UInt64: Int] = [:]
    private var ranking: OrderedSet<Holder> = OrderedSet()
    private(set) var total: Int = 0

    subscript(user: UInt64) -> Int { amounts[user] ?? 0 }

    /// The user that holds the most.
    var largest: UInt64? { ranking.last?.user }

    /// The first users that hold more than `amount`, smallest first.
    func users(above amount: Int, countMax: Int) -> [UInt64] {
        ranking.elements(skipping: { $0.amount <= amount }).prefix(countMax).map { $0.user }
    }

    mutating func add(_ change: Int, to user: UInt64) {
        let before: Int = self[user]
        let after: Int = before + change
        check(after >= 0, "a user gives up only what it holds")
        ranking.remove(Holder(amount: before, user: user))
        if after > 0 { ranking.insert(Holder(amount: after, user: user)) }
        amounts[user] = after > 0 ? after : nil
        total += change
    }
}
