import Client
import Database
import RESP

/// The nodes' replies to KV.SHARD WORKLOAD, added up.
package struct WorkloadReport {
    package struct Sighting {
        package var group: KeyGroup
        /// The time since a node last saw it.
        package var idleSeconds: Int

        package init(_ group: KeyGroup, idleSeconds: Int = 0) {
            self.group = group
            self.idleSeconds = idleSeconds
        }
    }

    package private(set) var sightings: [Sighting] = []
    private var places: [[UInt8]: Int] = [:]
    /// How long each node has been watching, by its id.
    private(set) var seconds: [Int: Int] = [:]
    private(set) var commands: Int = 0
    private(set) var transactions: Int = 0
    private(set) var scripts: Int = 0
    private(set) var dropped: Int = 0
    private var mixedReads: Int = 0

    /// Whether at least 100 commands, and one in a hundred, were reads in a pipeline with writes.
    var hasMixedPipelines: Bool { mixedReads >= max(100, commands / 100) }

    package init() {}

    package mutating func add(_ reply: Reply, rules: PlacementRules) throws(Failure) {
        let unexpected: Failure = Failure("unexpected reply to KV.SHARD WORKLOAD; the server may run another kvd version")
        func number(_ name: String) throws(Failure) -> Int {
            guard let number = reply.number(named: name) else { throw unexpected }
            return number
        }
        func words(_ list: Reply) -> [[UInt8]] {
            (list.elements ?? []).compactMap { if case .bulk(let word) = $0 { word } else { nil } }
        }
        guard let groups = reply.value(named: "groups")?.elements else { throw unexpected }
        seconds[try number("node")] = try number("seconds")
        commands += try number("commands")
        transactions += try number("transactions")
        scripts += try number("scripts")
        dropped += try number("dropped")
        mixedReads += try number("mixed-reads")
        for element in groups {
            guard let parts = element.elements, parts.count >= 9, let kind = parts[0].text.flatMap(KeyGroup.Kind.init),
                case .integer(let calls) = parts[2], case .integer(let idle) = parts[3]
            else { throw unexpected }
            var group: KeyGroup = KeyGroup(kind, command: printable(parts[1].text ?? ""))
            group.calls = Int(calls)
            group.publishes = parts[4] == .integer(1)
            group.scripts = words(parts[5])
            group.keys = words(parts[6])
            group.prefixes = words(parts[7])
            group.stems = KeyStems(patterns: words(parts[8]))
            add(Sighting(group, idleSeconds: Int(idle)), rules)
        }
    }

    private mutating func add(_ sighting: Sighting, _ rules: PlacementRules) {
        let identity: [UInt8] = sighting.group.identity(under: rules)
        guard let place = places[identity] else {
            places[identity] = sightings.count
            return sightings.append(sighting)
        }
        sightings[place].group.absorb(sighting.group)
        sightings[place].idleSeconds = min(sightings[place].idleSeconds, sighting.idleSeconds)
    }
}
