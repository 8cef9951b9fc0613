import Base
import Database

/// What happened in a run, in figures.
package struct RunStatistics: Equatable, Sendable {
    package var events: UInt64 = 0
    package var turns: UInt64 = 0
    /// Time that has passed in the run, and in the clusters that went on from its cuts.
    package var simulatedMicroseconds: UInt64 = 0
    package var elections = 0
    package var committed: UInt64 = 0
    package var operations = 0
    package var acknowledged = 0
    package var unknown = 0
    package var refused = 0
    /// Commands that nobody models, answered, and those of them that were answered with an error.
    package var drawn = 0
    package var drawnErrors = 0
    /// Scans that were taken to their end while what they go over changed.
    package var scans = 0
    /// Elements given to clients that waited, those that were given again as the node of the first one had died, and clients seen to leave a line.
    package var given = 0
    package var givenAgain = 0
    package var served = 0
    /// Transactions of the clients that move amounts, and those that did nothing because a watched key had changed.
    package var transactions = 0
    package var lostWatches = 0
    /// Scripts that SCRIPT KILL has ended.
    package var scriptsEnded = 0
    /// Messages that came to clients who listen.
    package var messages = 0
    /// Changes that clients were told of who keep what they have read.
    package var invalidations = 0
    package var crashes = 0
    package var faults = 0
    package var digestComparisons = 0
    /// Nodes that refused to start because their disk had lost data.
    package var refusedStarts = 0
    /// Distributed snapshots that began, and those of them that were complete, and strict; and the frames in flight in them.
    package var snapshots = 0
    package var completeSnapshots = 0
    package var strictSnapshots = 0
    package var framesInFlight = 0
    /// Clusters that were restored from cuts of this run, and that ran on from them.
    package var restored = 0
    package var ranOn = 0
    /// Keys whose history was too hard to decide.
    package var undecided = 0
    /// Machines that came back with less than they had.
    package var losses = 0
    /// Replicas whose state was corrupted.
    package var corruptions: Int = 0
    /// Changes of the members that were committed.
    package var memberChanges = 0
    /// Times that a copy of an older run was put back while the only other one with an entry went down.
    package var olderRuns = 0
    /// State files written, and installed by nodes that were far behind.
    package var stateFiles: UInt64 = 0
    package var installs: UInt64 = 0
    /// The forms of values that were read back from state files.
    package var forms = StoredForms()
    package init() {}
}

/// The outcome of a run.
package struct RunReport: Sendable {
    package var seed: UInt64
    /// `RunOptions.variant` and `fork`.
    package var variant: UInt64 = 0
    package var fork: UInt64 = 0
    package var nodeCount: Int
    /// The same for the same seed and the same code.
    package var hash: TraceHash
    /// The first promise that was broken; nil when all were kept.
    package var violation: Violation?
    /// The simulation's time at the end.
    package var endedAt: Instant
    package var statistics: RunStatistics

    /// One line.
    package var summary: String {
        let s = statistics
        var text = "seed \(seed): \(violation == nil ? "ok" : "FAILED") \(hash) \(nodeCount) nodes, \(seconds(endedAt)), "
        text +=
            "\(s.events) events, \(s.operations) operations (\(s.acknowledged) answered, \(s.unknown) unknown, \(s.refused) refused), "
        text += "\(s.drawn) drawn, \(s.committed) entries, \(s.elections) elections, \(s.faults) faults, \(s.crashes) crashes"
        if s.corruptions > 0 { text += ", \(s.corruptions) replicas corrupted" }
        if s.losses > 0 { text += ", \(s.losses) came back with less" }
        if s.memberChanges > 0 { text += ", \(s.memberChanges) changes of the members" }
        if s.olderRuns > 0 { text += " (\(s.olderRuns) of them with a copy of an older run, and alone)" }
        if s.snapshots > 0 {
            text += ", \(s.snapshots) snapshots (\(s.completeSnapshots) complete, \(s.strictSnapshots) strict, "
            text += "\(s.framesInFlight) frames in flight, \(s.restored) restored, \(s.ranOn) ran on)"
        }
        if s.scans > 0 { text += ", \(s.scans) scans" }
        if s.given > 0 { text += ", \(s.given) elements given (\(s.givenAgain) again)" }
        if s.transactions > 0 {
            text += ", \(s.transactions) transfers (\(s.lostWatches) watches lost, \(s.scriptsEnded) scripts ended)"
        }
        if s.messages > 0 { text += ", \(s.messages) messages" }
        if s.invalidations > 0 { text += ", \(s.invalidations) invalidations" }
        if s.stateFiles > 0 { text += ", \(s.stateFiles) state files, \(s.installs) installed" }
        if s.refusedStarts > 0 { text += ", \(s.refusedStarts) damaged disks refused" }
        if s.undecided > 0 { text += ", \(s.undecided) keys undecided" }
        if variant != 0 { text += " (variant \(variant)\(fork == 0 ? "" : " from step \(fork)"))" }
        if let violation { text += "\n  \(violation)" }
        return text
    }

    /// One JSON object on one line.
    package var json: String {
        let s = statistics
        let numbers: [(String, UInt64)] = [
            ("seed", seed), ("variant", variant), ("fork", fork), ("nodes", UInt64(nodeCount)),
            ("endedAtMicroseconds", endedAt.nanoseconds / 1000),
            ("simulatedMicroseconds", s.simulatedMicroseconds), ("events", s.events),
            ("turns", s.turns), ("operations", UInt64(s.operations)), ("answered", UInt64(s.acknowledged)),
            ("unknown", UInt64(s.unknown)), ("refused", UInt64(s.refused)), ("entries", s.committed),
            ("drawn", UInt64(s.drawn)), ("drawnErrors", UInt64(s.drawnErrors)), ("scans", UInt64(s.scans)),
            ("given", UInt64(s.given)), ("givenAgain", UInt64(s.givenAgain)), ("transactions", UInt64(s.transactions)),
            ("lostWatches", UInt64(s.lostWatches)), ("scriptsEnded", UInt64(s.scriptsEnded)), ("messages", UInt64(s.messages)),
            ("invalidations", UInt64(s.invalidations)),
            ("elections", UInt64(s.elections)),
            ("faults", UInt64(s.faults)), ("crashes", UInt64(s.crashes)),
            ("digestComparisons", UInt64(s.digestComparisons)), ("refusedStarts", UInt64(s.refusedStarts)),
            ("undecidedKeys", UInt64(s.undecided)), ("snapshots", UInt64(s.snapshots)),
            ("completeSnapshots", UInt64(s.completeSnapshots)), ("strictSnapshots", UInt64(s.strictSnapshots)),
            ("framesInFlight", UInt64(s.framesInFlight)), ("restored", UInt64(s.restored)), ("ranOn", UInt64(s.ranOn)),
            ("memberChanges", UInt64(s.memberChanges)),
            ("stateFiles", s.stateFiles), ("installs", s.installs),
        ]
        var text = "{\"ok\":\(violation == nil),\"hash\":\"\(hash)\""
        for (name, value) in numbers { text += ",\"\(name)\":\(value)" }
        if let violation {
            text += ",\"violation\":\"\(violation.kind.rawValue)\",\"message\":\"\(escaped(violation.message))\""
        }
        return text + "}"
    }

    private func escaped(_ text: String) -> String {
        var result = ""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": result += "\\\""
            case "\\": result += "\\\\"
            case _ where scalar.value < 0x20: result += " "
            default: result.unicodeScalars.append(scalar)
            }
        }
        return result
    }
}
