import Testing

/// Records the moves of coins between accounts, and checks a state of all accounts against them.
///
/// Every coin has a unique name. A move takes the coin at one end of an account, so only the reply identifies it. A move of
/// unknown outcome may have moved any coin from its account, at any time after it was sent.
struct CoinLedger {
    typealias Moment = ContinuousClock.Instant

    /// An acknowledged move.
    struct Move: Sendable {
        var coin: String
        var to: Int
        var issued: Moment
        var ended: Moment
    }

    /// A move whose connection broke before the reply.
    struct UnknownMove: Sendable {
        var to: Int
        var issued: Moment
    }

    /// The initial account of each coin.
    var origins: [String: Int] = [:]
    var unknown: [UnknownMove] = []
    /// The moves of each coin, in any order.
    private var moves: [String: [Move]] = [:]

    /// The number of acknowledged moves.
    var moveCount: Int { moves.values.reduce(0) { $0 + $1.count } }

    mutating func add(_ move: Move) { moves[move.coin, default: []].append(move) }

    /// Merges another client's ledger.
    mutating func add(_ other: CoinLedger) {
        moves.merge(other.moves) { $0 + $1 }
        unknown += other.unknown
    }

    /// Checks that a state of all accounts matches one moment between `begin` and `end`. Returns the violations.
    ///
    /// - Parameters:
    ///   - accounts: the coins of each account.
    ///   - begin: when the state was requested. It must include moves acknowledged earlier. Nil if it may be stale.
    ///   - end: when the state was received. It can't include moves that began later.
    func faults(in accounts: [Int: [String]], begin: Moment?, end: Moment) -> [String] {
        let faults = countFaults(in: accounts)
        if !faults.isEmpty { return faults }
        var places: [String: Int] = [:]
        for (account, coins) in accounts { for coin in coins { places[coin] = account } }
        return misplaced(places, begin: begin, end: end)
    }

    /// Checks that each coin exists exactly once, in any account. Returns the violations.
    func countFaults(in accounts: [Int: [String]]) -> [String] {
        var faults: [String] = []
        var places: [String: Int] = [:]
        for (account, coins) in accounts.sorted(by: { $0.key < $1.key }) {
            for coin in coins {
                if origins[coin] == nil { faults.append("\(coin) is not a coin") }
                if let other = places.updateValue(account, forKey: coin) {
                    faults.append("\(coin) is there twice, in accounts \(other) and \(account)")
                }
            }
        }
        for coin in origins.keys.sorted() where places[coin] == nil { faults.append("\(coin) is missing") }
        return faults
    }

    /// Searches for a single moment at which every coin was in its given account.
    private func misplaced(_ places: [String: Int], begin: Moment?, end: Moment) -> [String] {
        var faults: [String] = []
        var edges: [(at: Moment, coin: String, change: Int)] = []
        // For each coin, how many of its intervals cover the current moment; and the coins with none.
        var covers: [String: Int] = [:]
        var uncovered: Set<String> = []
        let start = begin ?? moves.values.lazy.joined().map(\.issued).min() ?? end
        for (coin, place) in places {
            let stays = stays(of: coin, at: place).filter { $0.from <= end && $0.through >= start }
            if stays.isEmpty && !unknown.contains(where: { $0.to == place && $0.issued <= end }) {
                faults.append("\(coin) was not in account \(place) at any time in the interval")
            }
            var count = 0
            for stay in stays {
                if stay.from <= start { count += 1 } else { edges.append((stay.from, coin, 1)) }
                if stay.through < end { edges.append((stay.through, coin, -1)) }
            }
            covers[coin] = count
            if count == 0 { uncovered.insert(coin) }
        }
        if !faults.isEmpty { return faults.sorted() }
        if areExplained(uncovered, places, before: end) { return [] }
        // At equal times, interval starts sort before interval ends.
        edges.sort { ($0.at, -$0.change) < ($1.at, -$1.change) }
        for edge in edges {
            let count = covers[edge.coin, default: 0] + edge.change
            covers[edge.coin] = count
            if count == 0 { uncovered.insert(edge.coin) } else { uncovered.remove(edge.coin) }
            if edge.change > 0, areExplained(uncovered, places, before: end) { return [] }
        }
        return ["each coin was at its place at some time, but never all at one moment"]
    }

    /// The intervals in which a coin may have been in an account. Each lasts from when a move there was sent until a later move
    /// of the coin was acknowledged.
    private func stays(of coin: String, at place: Int) -> [(from: Moment, through: Moment)] {
        let all = moves[coin] ?? []
        var stays: [(from: Moment, through: Moment)] = []
        let forever = all.map(\.ended).max().map { $0 + .seconds(3600) } ?? .now + .seconds(3600)
        let earliest = all.map(\.issued).min().map { $0 - .seconds(3600) } ?? .now - .seconds(3600)
        if origins[coin] == place { stays.append((earliest, all.map(\.ended).min() ?? forever)) }
        for move in all where move.to == place {
            let left = all.lazy.filter { $0.issued > move.ended }.map(\.ended).min()
            stays.append((move.issued, left ?? forever))
        }
        return stays
    }

    /// Whether moves of unknown outcome can explain where these coins are, with each move used at most once.
    private func areExplained(_ coins: Set<String>, _ places: [String: Int], before end: Moment) -> Bool {
        if coins.count > unknown.count { return false }
        var left: [Int: Int] = [:]
        for move in unknown where move.issued <= end { left[move.to, default: 0] += 1 }
        for coin in coins {
            guard let place = places[coin], let count = left[place], count > 0 else { return false }
            left[place] = count - 1
        }
        return true
    }
}
