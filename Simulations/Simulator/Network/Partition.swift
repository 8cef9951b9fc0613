/// Which machines cannot reach which. Each direction between two machines is blocked separately.
struct Partition {
    /// `blocked[from][to]`, by machine index.
    private var blocked: [[Bool]]
    /// Identifies the current partition, so that a heal event scheduled for an earlier one is ignored.
    private(set) var generation: UInt64 = 0

    init(machines: Int) { blocked = [[Bool]](repeating: [Bool](repeating: false, count: machines), count: machines) }

    var isActive: Bool { blocked.contains { $0.contains(true) } }

    /// The blocked directions by node id, such as "1→2 2→1".
    func text(_ machines: [Machine]) -> String {
        blocked.indices.flatMap { from in
            blocked.indices.filter { blocked[from][$0] }.map { "\(machines[from].id)→\(machines[$0].id)" }
        }
        .joined(separator: " ")
    }

    func blocks(from: Int, to: Int) -> Bool { blocked[from][to] }

    func blocksEitherWay(_ one: Int, _ other: Int) -> Bool { blocked[one][other] || blocked[other][one] }

    /// Starts a new partition that blocks exactly these directions.
    mutating func replace(with directions: [[Bool]]) {
        blocked = directions
        generation += 1
    }

    /// Starts a new partition that also blocks the link between two machines.
    mutating func cut(from: Int, to: Int, bothWays: Bool) {
        blocked[from][to] = true
        if bothWays { blocked[to][from] = true }
        generation += 1
    }

    /// Blocks everything that is sent to the machine, as part of the current partition.
    mutating func blockInput(of machine: Int) {
        for other in blocked.indices where other != machine { blocked[other][machine] = true }
    }

    /// Exempts two machines from the current partition.
    mutating func reconnect(_ one: Int, _ other: Int) { (blocked[one][other], blocked[other][one]) = (false, false) }

    mutating func heal() { replace(with: blocked.map { $0.map { _ in false } }) }

    mutating func addMachine() {
        for row in blocked.indices { blocked[row].append(false) }
        blocked.append([Bool](repeating: false, count: blocked.count + 1))
    }
}
