import Base

/// The machines of a cluster that has several: the findings about them, and the grouping of their nodes' findings.
struct MachineHealth: Sendable {
    private struct Machine: Sendable {
        let name: String
        var nodes: [ShardHealth.Node] = []
        /// The shards that have no quorum without it.
        var dependentShards: [Int] = []

        /// A machine with one node has the findings of that node.
        var isDown: Bool { nodes.count > 1 && nodes.allSatisfy { $0.state == .down } }
    }

    /// The findings about one node that usually have their cause in its machine.
    private static let sharedKinds: [FindingKind] = [
        .certificateExpired, .nodeCrashing, .diskStalled, .diskLow, .certificateExpiring, .notVisible, .openAccess,
    ]

    /// In order of their first node. Empty unless there are several.
    private var machines: [Machine] = []
    /// The index in `machines`, by node.
    private var places: [Int: Int] = [:]
    /// By shard, its nodes whose machine is down.
    private var lostNodes: [[Int]] = []

    init() {}

    init(_ observations: [NodeObservation], shards: [ShardHealth]) {
        let names: [Int: String] = MachineHealth.machineNames(observations)
        var placesByName: [String: Int] = [:]
        for node in shards.flatMap(\.nodes) {
            guard let name = names[node.id] else { continue }
            let place: Int = placesByName[name] ?? machines.count
            if place == machines.count { machines.append(Machine(name: name)) }
            placesByName[name] = place
            places[node.id] = place
            machines[place].nodes.append(node)
        }
        if machines.count < 2 {
            self = MachineHealth()
            return
        }
        for shard in shards {
            // With fewer voters, `few-voters` says it all.
            guard let voters = shard.best?.voters, voters.count >= 3 else { continue }
            let used: [Int] = voters.compactMap { places[$0] }
            for place in Set(used).ordered() where voters.count - used.count(where: { $0 == place }) <= voters.count / 2 {
                machines[place].dependentShards.append(shard.id)
            }
        }
        let lost: Set<Int> = Set(machines.filter(\.isDown).flatMap(\.nodes).map(\.id))
        lostNodes = shards.map { $0.nodes.map(\.id).filter(lost.contains) }
    }

    /// By node. A node that has been down since before its peers started has stated no machine. It shares that of the other nodes
    /// with its host, and stays unknown if those disagree.
    private static func machineNames(_ observations: [NodeObservation]) -> [Int: String] {
        var namesByHost: [String: String] = [:]
        for node in observations where !node.machine.isEmpty && !node.host.isEmpty {
            namesByHost[node.host] = (namesByHost[node.host] ?? node.machine) == node.machine ? node.machine : ""
        }
        var names: [Int: String] = [:]
        for node in observations {
            let name: String = node.machine.isEmpty ? namesByHost[node.host] ?? node.host : node.machine
            if !name.isEmpty { names[node.id] = name }
        }
        return names
    }

    // MARK: findings

    /// - Parameter others: the findings about shards and nodes.
    func findings(besides others: [HealthFinding]) -> [HealthFinding] {
        var findings: [HealthFinding] = []
        for machine in machines {
            let ids: [Int] = machine.nodes.map(\.id)
            if machine.isDown {
                let time: String? = machine.nodes.compactMap(\.downSeconds).min().map(HealthAssessment.duration)
                let exposed: Int = others.count { $0.kind == .noRedundancy && $0.nodes.contains(where: ids.contains) }
                let detail: String =
                    "machine \(machine.name) \(time.map { "has been down for \($0)" } ?? "is down"), with its \(ids.count) nodes"
                    + (exposed == 0 ? "" : "; one more failure stops \(exposed == 1 ? "1 shard" : "\(exposed) shards")")
                findings.append(MachineHealth.finding(.machineDown, machine.name, ids, detail))
            }
            if machine.dependentShards.isEmpty { continue }
            let shards: String =
                lostNodes.count == 1 ? "the cluster" : HealthAssessment.names(machine.dependentShards, of: "shard")
            findings.append(
                MachineHealth.finding(
                    .quorumOnOneMachine, machine.name, [], "\(shards) would have no quorum without machine \(machine.name)"))
        }
        return findings
    }

    private static func finding(_ kind: FindingKind, _ machine: String?, _ nodes: [Int], _ detail: String) -> HealthFinding {
        HealthFinding(kind: kind, shard: nil, nodes: nodes, publicDetail: detail, privateDetail: "", machine: machine)
    }

    // MARK: grouping

    /// Keeps the order of the kinds, and so the verdict.
    func grouped(_ findings: [HealthFinding]) -> [HealthFinding] {
        if machines.isEmpty { return findings }
        return FindingKind.all.flatMap { (kind: FindingKind) -> [HealthFinding] in
            let alike: [HealthFinding] = findings.filter { $0.kind.name == kind.name }
            if kind == .nodeDown || kind == .noRedundancy { return alike.filter { !isPartOfMachineDown($0) } }
            if kind == .noQuorum { return groupedByOutage(alike) }
            return MachineHealth.sharedKinds.contains(kind) ? groupedByMachine(alike) : alike
        }
    }

    private func isPartOfMachineDown(_ finding: HealthFinding) -> Bool {
        guard let shard = finding.shard, !finding.nodes.isEmpty else { return false }
        return finding.nodes.allSatisfy(lostNodes[shard].contains)
    }

    /// The shards that have lost their quorum and a machine are one finding. It stays apart from `machine-down`, which is less severe.
    private func groupedByOutage(_ findings: [HealthFinding]) -> [HealthFinding] {
        let shards: [Int] = findings.compactMap(\.shard).filter { !lostNodes[$0].isEmpty }
        if shards.count < 2 { return findings }
        let detail: String = "\(HealthAssessment.names(shards, of: "shard")) have no quorum"
        return [MachineHealth.finding(.noQuorum, nil, shards.flatMap { lostNodes[$0] }, detail)]
            + findings.filter { $0.shard.map(shards.contains) != true }
    }

    /// - Parameter findings: of one kind. They become one for each machine on which every node has one.
    private func groupedByMachine(_ findings: [HealthFinding]) -> [HealthFinding] {
        let affected: Set<Int> = Set(findings.flatMap(\.nodes))
        let isShared: [Bool] = machines.map { $0.nodes.count > 1 && $0.nodes.allSatisfy { affected.contains($0.id) } }
        return findings.compactMap { (finding: HealthFinding) -> HealthFinding? in
            guard let node = finding.nodes.first, let place = places[node], isShared[place] else { return finding }
            let machine: Machine = machines[place]
            if node != machine.nodes[0].id { return nil }
            let detail: String =
                "all \(machine.nodes.count) nodes of machine \(machine.name), for example \(finding.publicDetail)"
            return MachineHealth.finding(finding.kind, machine.name, machine.nodes.map(\.id), detail)
        }
    }
}
