import Base
import Client
import RESP

/// The last step of a live import: makes the source refuse writes, applies the rest of its stream, and ends the import. None of
/// this depends on the size of the data.
///
/// The source is stopped with `min-replicas-to-write`. Unlike CLIENT PAUSE, that never runs out, so a client that was not
/// redirected can't have a write acknowledged that the cluster lacks.
struct CutOver {
    /// If the cut-over takes longer, the source accepts writes again.
    private static let pauseMax: Nanoseconds = .milliseconds(5000)
    /// The cut-over starts once catching up takes less than this, or after `attemptsMax` attempts.
    private static let smallLag: Nanoseconds = .milliseconds(20)
    private static let attemptsMax: Int = 20
    /// `min-replicas-max-lag 0` would turn the check off.
    private static let refusal: [String] = ["min-replicas-to-write", "1000000", "min-replicas-max-lag", "10"]

    private let live: LiveImport

    init(_ live: LiveImport) { self.live = live }

    func run() throws(Failure) {
        while try !live.checkMasters() { try live.catchUp() }
        var settings: [[String]] = []
        for link in live.links { settings.append(try currentSettings(of: link)) }
        for _ in 0..<CutOver.attemptsMax {
            let started: Instant = monotonicNow()
            try live.catchUp()
            if monotonicNow() < started + CutOver.smallLag { break }
        }
        for (link, setting) in zip(live.links, settings) {
            live.progress.note("\(link.address): refusing writes; to undo that: CONFIG SET \(setting.joined(separator: " "))")
        }
        let addresses: [Address] = live.links.map(\.address)
        let started: Instant = monotonicNow()
        let keys: Int
        do throws(Failure) { keys = try finish(deadline: started + CutOver.pauseMax) } catch {
            var message: String = "the cut-over failed, so keep the applications on Redis: \(error.message)"
            for (address, setting) in zip(addresses, settings) {
                let problem: String? = restore(setting, at: address)
                message += problem.map { "\n\(address) may still refuse writes: \($0)" } ?? "\n\(address) has its settings back."
            }
            throw Failure(message)
        }
        let milliseconds: Double = Double((monotonicNow() - started).rawValue) / 1e6
        live.progress.note(
            "cut over with \(counted(keys, "key")) in \(fixed(milliseconds, 1)) ms; point the applications at Coracle now",
            event: "cutOver", [("keys", "\(keys)"), ("pauseMilliseconds", fixed(milliseconds, 1))])
    }

    private func finish(deadline: Instant) throws(Failure) -> Int {
        live.target.deadline = deadline
        live.showsStatus = false
        let resets: [Int] = live.links.map(\.resets)
        for link in live.links { try CutOver.require(try link.ask(["CONFIG", "SET"] + CutOver.refusal), of: link.address) }
        // From here on, the streams get only PING, PUBLISH and the deletion of expired keys.
        guard let marks = live.marks(), try live.advance(to: marks), resets == live.links.map(\.resets) else {
            throw Failure("the rest of the stream did not arrive within 5 s, or a connection to the source broke")
        }
        for link in live.links where link.shard.slots != nil { try requireNoOpenSlot(link) }
        let keys: Int = try LiveComparison.compareKeyCounts(live, at: marks)
        try live.target.end()
        return keys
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

    /// The arguments of CONFIG SET that undo `refusal`.
    private func currentSettings(of link: SourceLink) throws(Failure) -> [String] {
        let reply: Reply = try link.ask(["CONFIG", "GET", CutOver.refusal[0], CutOver.refusal[2]])
        try CutOver.require(reply, of: link.address)
        let words: [String] = reply.elements?.compactMap(\.text) ?? []
        guard words.count == 4 else {
            throw Failure("\(link.address) does not have \(CutOver.refusal[0]), which a cut-over needs")
        }
        return words
    }

    /// Returns the problem, if any.
    private func restore(_ setting: [String], at address: Address) -> String? {
        do throws(Failure) {
            // A connection of its own, because a pending stop signal cancels the waits of the others.
            let connection: Connection = try Connection(to: address, access: live.sourceAccess)
            try CutOver.require(try connection.ask(["CONFIG", "SET"] + setting, deadline: RedisSource.deadline), of: address)
            return nil
        } catch { return error.message }
    }

    private static func require(_ reply: Reply, of address: Address) throws(Failure) {
        if reply.isError { throw Failure("\(address) refused CONFIG, which a cut-over needs: \(reply.text ?? "error")") }
    }
}
