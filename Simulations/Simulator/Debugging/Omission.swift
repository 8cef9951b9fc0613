import Base
import Node

/// A feature or fault that can be removed from a run while shrinking it. A failure that remains does not depend on it.
package struct Omission: Sendable {
    package let name: String
    /// Whether a run has it.
    package let isIn: @Sendable (RunOptions) -> Bool
    package let apply: @Sendable (inout RunOptions) -> Void

    /// All kinds of clients, features and faults that can be removed.
    package static let all: [Omission] =
        features
        + ComposedWorkload.featureTypes.dropFirst().map { $0.name }.map { name in
            Omission(
                name: name, isIn: { $0.composedClientCount > 0 && !$0.omittedFeatures.contains(name) },
                apply: { $0.omittedFeatures.append(name) })
        }
        + ShardedWorkload.applicationTypes.map { $0.name }.map { name in
            Omission(
                name: name, isIn: { $0.isSharded && !$0.omittedFeatures.contains(name) },
                apply: { $0.omittedFeatures.append(name) })
        }
        + FaultKind.allCases.map { kind in
            Omission(
                name: kind.rawValue, isIn: { $0.faultWeights.contains { $0.kind == kind } },
                apply: { $0.faultWeights.removeAll { $0.kind == kind } })
        }
        + targets + rareBranches

    private static let rareBranches: [Omission] =
        [Omission(name: "rareBranches", isIn: { !$0.rareBranches.isEmpty }, apply: { $0.rareBranches = [] })]
        + RareBranch.all.map(\.name).map { (name: String) in
            Omission(
                name: name, isIn: { $0.enables(rareBranch: name) },
                apply: { $0.rareBranches.removeAll { $0.branch.name == name } })
        }

    private static let targets: [Omission] = FaultTarget.allCases.map { target in
        Omission(
            name: target.omissionName,
            isIn: { !$0.faultWeights.isEmpty && $0.faultTargets.contains(target) && target.canOccur(in: $0) },
            apply: { $0.faultTargets.removeAll { $0 == target } })
    }

    /// The omission with this name. The names that earlier releases used are also accepted.
    package static func named(_ name: String) -> Omission? { all.first { $0.name == (olderNames[name] ?? name) } }

    private static let olderNames: [String: String] = [
        "bankers": "multi", "bank": "multi", "mixed": "once", "listeners": "subscribers", "keepers": "caching",
        "waiters": "blocking", "rot": "bitRot",
        "ambushes": "aiming", "guests": "acl", "slowWaiters": "slowConsumers", "jugglers": "once",
        "huntLeaders": "failEachLeader", "forgottenCopy": "lostCopy", "bareMajority": "bareQuorum", "exileLeader": "deposeLeader",
        "strandLeader": "divergeLeader", "strandCandidate": "atCandidate", "relayLeadership": "repeatTransfers",
        "logTriggers": "aiming", "isolateCandidate": "atCandidate", "resetAtRead": "atLogReader", "crashLeader": "atLeader",
        "isolateLeader": "atLeader", "pauseLeader": "atLeader",
    ]

    private static let features: [Omission] = [
        setting("snapshots", \.takesSnapshots, false), setting("generators", \.generatorCount, 0),
        setting("streams", \.streamerCount, 0), setting("scans", \.scans, false), setting("expiry", \.expiryClientCount, 0),
        Omission(
            name: "parameters", isIn: { $0.changesParameters },
            apply: { ($0.changesParameters, $0.node.parameters) = (false, []) }),
        setting("transactions", \.transactionsOneIn, 0), setting("pipelines", \.pipelineMax, 1),
        setting("stateFiles", \.stateFiles.logBytesMin, StateFileOptions().logBytesMin),
        setting("bitRot", \.corruptsDisks, false),
        setting("lostFiles", \.filesLostOneIn, 0), setting("upgrades", \.mixesReleases, false),
        setting("coincidences", \.coincidesOneIn, 0), setting("aiming", \.aimedOneIn, 0),
        setting("allocations", \.variesAllocations, false), setting("raceDelays", \.delaysRaces, false),
        setting("wrapping", \.wrapsGenerated, false), setting("boundaries", \.probesBoundaries, false),
        setting("slowConsumers", \.hasSlowConsumers, false),
        setting("composed", \.composedClientCount, 0), setting("quitting", \.clientsQuit, false),
        setting("pageCache", \.cachesWrites, false), setting("failedReads", \.disk.failedReadsOneIn, 0),
        setting("readModes", \.readModeClientCount, 0),
        setting("archive", \.wantsArchive, false), setting("ballast", \.memoryLimit, nil),
        setting("inspector", \.inspects, false), setting("procedure", \.endsWithProcedure, false),
        setting("shadow", \.wantsShadowReplica, false), setting("otherClients", \.clientCount, 1),
    ]

    private static func setting<Value: Equatable & Sendable>(
        _ name: String, _ path: any WritableKeyPath<RunOptions, Value> & Sendable, _ off: Value
    ) -> Omission {
        Omission(name: name, isIn: { $0[keyPath: path] != off }, apply: { $0[keyPath: path] = off })
    }
}
