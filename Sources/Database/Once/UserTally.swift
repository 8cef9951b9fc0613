import Base

/// How much of one resource, such as replies or bytes, each user of KV.ONCE holds.
struct UserTally: Equatable {
    private struct Holder: Comparable {
        let amount: Int
        let user: UInt64

        static func < (a: Holder, b: Holder) -> Bool { a.amount != b.amount ? a.amount < b.amount : a.user < b.user }
    }

    private var amounts: [UInt64: Int] = [:]
    private var ranking: OrderedSet<Holder> = OrderedSet()
    private(set) var total: Int = 0

    subscript(user: UInt64) -> Int { amounts[user] ?? 0 }

    var userCount: Int { ranking.count }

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

    static func == (a: UserTally, b: UserTally) -> Bool {
        a.total == b.total && a.amounts == b.amounts && a.ranking.elementsEqual(b.ranking)
    }
}

/// Finds the user that has the oldest of all replies, or of all compact ids.
struct OldestHolders: Equatable {
    private static let timeEnd: Int64 = 1 << 48

    /// An earlier time is a larger amount.
    private var tally: UserTally = UserTally()

    var user: UInt64? { tally.largest }

    /// - Parameter time: the expiry time of the user's oldest; nil if it has none.
    mutating func set(_ time: Int64?, of user: UInt64) {
        let amount: Int = time.map { Int(OldestHolders.timeEnd - min(max(0, $0), OldestHolders.timeEnd - 1)) } ?? 0
        if amount != tally[user] { tally.add(amount - tally[user], to: user) }
    }
}
