import Base
import Client
import RESP

/// The last step of a live import: makes the source refuse writes, applies the rest of its stream, and ends the import. None of
/// this depends on the size of the data.
struct CutOver {
    /// If the cut-over takes longer, the source accepts writes again.
    private static let pauseMax: Nanoseconds = .milliseconds(5000)
    /// The cut-over starts once catching up takes less than this, or has not become faster in `attemptsMax` attempts.
    private static let smallLag: Nanoseconds = .milliseconds(20)
    private static let attemptsMax: Int = 20

    private let live: LiveImport
    private let allowsUnfencedReplicas: Bool

    init(_ live: LiveImport, allowsUnfencedReplicas: Bool) {
        self.live = live
        self.allowsUnfencedReplicas = allowsUnfencedReplicas
    }

    func run() throws(Failure) {
        var fence: SourceFence
        repeat {
            while try !live.checkMasters() { try live.catchUp() }
            fence = try SourceFence(live, allowsUnfencedReplicas: allowsUnfencedReplicas)
            try SkippedKeyCheck(live).run()
            try reduceLag()
        } while fence.masters != live.links.map(\.address)
        fence.announce()
        let started: Instant
        let keys: Int
        do throws(Failure) {
            // The replicas go first, which keeps them out of the pause.
            try fence.close(masters: false, deadline: RedisSource.deadline)
            started = monotonicNow()
            keys = try finish(&fence, deadline: started + CutOver.pauseMax)
        } catch {
            let message: String = "the cut-over failed, so keep the applications on Redis: \(error.message)"
            throw Failure(([message] + fence.reopen()).joined(separator: "\n"))
        }
        let milliseconds: Double = Double((monotonicNow() - started).rawValue) / 1e6
        SkippedKeyCheck(live).report()
        live.progress.report(live.numbers)
        live.progress.note(
            "cut over with \(counted(keys, "key")) in \(fixed(milliseconds, 1)) ms; point the applications at Coracle now",
            event: "cutOver", ["keys": keys, "pauseMilliseconds": decimal(milliseconds, 1)] + live.numbers.fields)
    }

    private func reduceLag() throws(Failure) {
        // Waiting for a busy document's copy never gets faster, so the attempts measure only the stream.
        try live.catchUp()
        var shortest: UInt64 = .max
        var attempts: Int = 0
        while shortest >= CutOver.smallLag.rawValue && attempts < CutOver.attemptsMax {
            let started: Instant = monotonicNow()
            try live.catchUp(awaitsCopies: false)
            let duration: UInt64 = (monotonicNow() - started).rawValue
            if duration < shortest { shortest = duration } else { attempts += 1 }
        }
    }

    private func finish(_ fence: inout SourceFence, deadline: Instant) throws(Failure) -> Int {
        live.target.deadline = deadline
        live.showsStatus = false
        let resets: [Int] = live.links.map(\.resets)
        try fence.close(masters: true, deadline: deadline)
        // From here on, the streams get only PING, PUBLISH and the deletion of expired keys.
        guard try SkippedKeyCheck(live).attempt(), let marks = try catchUpCompletely(), resets == live.links.map(\.resets)
        else {
            throw Failure("the last writes did not arrive within 5 s, or a connection to the source broke")
        }
        for link in live.links where link.shard.slots != nil { try requireNoOpenSlot(link) }
        let keys: Int = try LiveComparison.compareKeyCounts(live, at: marks)
        try live.target.end()
        return keys
    }

    /// Returns the masters' offsets, once the cluster is at them and has no stale key.
    private func catchUpCompletely() throws(Failure) -> [(SourceLink, SourceInfo)]? {
        while let marks = live.marks(), try live.advance(to: marks) {
            if live.links.allSatisfy(\.stale.isEmpty) { return marks }
            if try !live.copyStaleKeys() { break }
        }
        return nil
    }

    /// Keys that move to a master without slots leave no trace but their deletion, because that master is not followed.
    private func requireNoOpenSlot(_ link: SourceLink) throws(Failure) {
        let reply: Reply = try link.ask(["CLUSTER", "NODES"])
        guard let nodes = reply.text, !reply.isError else {
            throw Failure("\(link.address) refused CLUSTER NODES: \(reply.text ?? "error")")
        }
        // CLUSTER NODES lists a migrating or importing slot in brackets.
        if nodes.split(separator: " ").contains(where: { $0.hasPrefix("[") && $0.dropFirst().first?.isNumber == true }) {
            throw Failure("Redis Cluster is moving slots on \(link.address). Finish the resharding, and run kvctl again")
        }
    }
}
