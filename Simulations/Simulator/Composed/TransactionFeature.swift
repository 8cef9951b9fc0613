import ReferenceModel

/// WATCH, and MULTI blocks of any commands. Other steps and pauses come between a client's WATCH and its EXEC.
final class TransactionFeature: Component, Feature {
    static let name: String = "multi"

    func drawStep(_ draw: Draw) -> [Words] {
        if draw.conversation.session.isWatching && draw.oneIn(3) {
            // The node can't have seen a change that is pipelined with EXEC.
            return (draw.oneIn(3) ? change(watchedKey(draw) ?? draw.anyKey(), draw) : []) + Self.block(draw) + [["EXEC"]]
        }
        switch draw.number(0...13) {
        case 0...2: return [watch(draw)]
        case 3: return [watch(draw)] + Self.block(draw) + [["EXEC"]]
        case 4:
            return draw.oneIn(2)
                ? [["UNWATCH"]] : draw.oneIn(4) ? [[draw.choice(["EXEC", "DISCARD"])]] : Self.block(draw) + [["DISCARD"]]
        case 5: return Self.block(draw, selects: true) + [["EXEC"]]
        case 6...8: return change(watchedKey(draw) ?? draw.anyKey(), draw)
        case 9...10:
            // The key expires at about the time of EXEC.
            let key: String = draw.oneIn(2) ? draw.anyKey() : "lease\(draw.client.index)"
            let lease: Words = ["SET", key, draw.client.nextToken(), "PX", "\(draw.number(1...draw.choice([2, 10, 30])))"]
            return [lease, ["WATCH", key]] + (draw.oneIn(4) ? Self.block(draw) + [["EXEC"]] : [])
        default: return Self.block(draw) + [["EXEC"]]
        }
    }

    /// Whatever the feature's weight, a client sometimes watches a key. Others join it, and change the key once it has several
    /// watchers. A second change would hide that the first was missed, so EXEC often follows at once.
    func drawUrgentStep(_ draw: Draw) -> [Words]? {
        let watches: Watches = draw.model.watches
        guard let client = draw.conversation.link.clientID, draw.oneIn(2) else { return nil }
        if draw.conversation.session.isWatching {
            let local: [WatchStart] = draw.conversation.timeline.inbox(of: client).localWatches.map(\.latest)
            let mayExpire: Bool = (watches.mayExpire(of: client) || local.contains(where: \.mayExpire)) && !draw.isReaction
            let areIntact: Bool =
                local.isEmpty
                ? watches.areIntact(of: client, draw.model.data) : !local.contains(where: draw.model.hasChanged)
            return mayExpire || !areIntact ? [["MULTI"], ["EXEC"]] : nil
        }
        if !draw.isReaction { return phase == .safety && options.planted == nil && draw.oneIn(10) ? [watch(draw)] : nil }
        guard let key = watchedKey(draw) else { return nil }
        let isShared: Bool = watchedKeys(draw).count { $0 == key } > 1
        return draw.oneIn(4) == isShared ? [["WATCH", key]] : change(key, draw)
    }

    func noteReply(_ reply: Reply, to words: Words, _ client: Client) {
        guard words.last == "EXEC", !reply.isError else { return }
        world.statistics.transactions += 1
        if reply == .null { world.statistics.lostWatches += 1 }
    }

    private func watchedKeys(_ draw: Draw) -> [String] {
        let database: Int = draw.conversation.session.database
        return draw.model.watches.keys(in: database) + draw.conversation.timeline.locallyWatchedKeys(in: database)
    }

    private func watchedKey(_ draw: Draw) -> String? {
        let keys: [String] = watchedKeys(draw)
        return keys.isEmpty ? nil : draw.choice(keys)
    }

    /// Changes that are easy to miss: indirect ones, and those that leave the key as it was.
    private func change(_ key: String, _ draw: Draw) -> [Words] {
        let token: String = draw.client.nextToken()
        let swap: Words = ["SWAPDB"] + Model.databases.map(String.init)
        return draw.choice([
            [["SET", "spare", token], ["RENAME", "spare", key]], [["RENAME", key, "spare"], ["RENAME", "spare", key]],
            [["MULTI"], ["SET", key, token, "NX"], ["DEL", key], ["EXEC"]], [swap], [swap], [["FLUSHDB"]],
            [["PEXPIRE", key, "100000"], ["PERSIST", key]], [["DEL", key]],
        ])
    }

    private func watch(_ draw: Draw) -> Words {
        if draw.oneIn(2), let key = watchedKey(draw) { return ["WATCH", key] }
        // SWAPDB and MOVE can make a key appear.
        let elsewhere: [String] = Model.databases.filter { $0 != draw.conversation.session.database }.flatMap {
            draw.model.data.keys[$0, default: [:]].keys
        }
        if !elsewhere.isEmpty && draw.oneIn(3) { return ["WATCH", draw.choice(elsewhere.sorted())] }
        // Keys with a TTL are rare, and must be watched just before and after they expire.
        let stored: [String: Databases.Stored] = draw.model.data.keys[draw.conversation.session.database] ?? [:]
        let expiring: [String] = stored.filter { $0.value.expiryTime != nil }.keys.sorted()
        if !expiring.isEmpty && draw.oneIn(3) { return ["WATCH", draw.choice(expiring)] }
        return ["WATCH"] + (0..<draw.choice([1, 1, 2, 3])).map { _ in draw.anyKey() }
    }

    /// MULTI and the queued commands.
    static func block(_ draw: Draw, selects: Bool = false) -> [Words] {
        var commands: [Words] = (0..<draw.number(0...3)).map { _ in draw.anyCommand() }
        func insert(_ words: Words) { commands.insert(words, at: draw.number(0...commands.count)) }
        if selects { insert(["SELECT", draw.choice(Model.databases.flatMap { ["\($0)", "\($0)"] } + ["16", "-1", "one"])]) }
        if draw.oneIn(5) {
            insert(
                draw.choice([["NOSUCH"], ["GET"], ["MULTI"], ["WATCH", "string0"], ["UNWATCH"], ["PING"], ["ECHO", "text"]]))
        }
        return [["MULTI"]] + commands
    }
}

extension Draw {
    /// A key that other commands use.
    func anyKey() -> String {
        for _ in 0..<8 {
            let words: Words = anyCommand()
            if let key = DataCommand.named(words[0])?.keys(words).first { return key }
        }
        return "string0"
    }
}
