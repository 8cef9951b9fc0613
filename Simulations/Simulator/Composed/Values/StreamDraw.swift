import ReferenceModel

/// Draws stream commands for one key, aimed at the entries, groups and pending entries that it has.
struct StreamDraw {
    /// Longer than any run, and shorter than the time since 1970. So only entries that are released or backdated are this idle.
    private static let years: String = "100000000000"

    private let draw: any Drawing
    private let key: String
    private let stream: Stream
    /// The group of the command, which usually exists.
    private let group: String

    init(_ draw: any Drawing, key: String) {
        self.draw = draw
        self.key = key
        stream = if case .stream(let stream)? = draw.model.data.live(key, in: draw.database)?.value { stream } else { Stream() }
        group = stream.groups.isEmpty || draw.oneIn(12) ? "group\(draw.number(0...2))" : draw.choice(stream.groups.keys.sorted())
    }

    // MARK: arguments

    /// Without a clock, the model can't predict what depends on the time or on the cluster's parameters.
    private var hasClock: Bool { draw.model.data.hasClock }
    private var now: Int { draw.model.data.now }
    private var consumer: String { "consumer\(draw.number(0...2))" }
    private var count: Words { draw.oneIn(2) ? [] : ["COUNT", "\(draw.choice([1, 1, 2, 3, 12]))"] }
    private var policy: Words { draw.choice([[], [], ["KEEPREF"], ["DELREF"], ["ACKED"], ["ACKED"]]) }
    private var pending: [(key: Stream.ID, value: Stream.Pending)] { stream.groups[group]?.pendingEntries() ?? [] }

    private func sometimes(_ words: String..., oneIn count: UInt64 = 4) -> Words { draw.oneIn(count) ? words : [] }

    private func several(_ part: () -> String) -> Words { (0..<draw.number(1...3)).map { _ in part() } }

    private func listed(_ ids: Words) -> Words { ["IDS", "\(ids.count)"] + ids }

    /// Often the first or the last one.
    private func pick(_ ids: [Stream.ID]) -> Stream.ID? {
        ids.isEmpty ? nil : draw.choice([ids[0], ids[ids.count - 1], draw.choice(ids), draw.choice(ids)])
    }

    /// An ID that the stream knows, or one next to it. It is never 0-0.
    private var id: String {
        let marks: [Stream.ID] = [stream.lastID, stream.maxDeletedID, stream.groups[group]?.lastID ?? stream.lastID]
        let id: Stream.ID = (draw.oneIn(6) ? nil : pick(stream.entries.map(\.id))) ?? draw.choice(marks)
        if id.time < 2 { return "1-\(draw.number(0...3))" }
        if !draw.oneIn(6) { return id.text }
        return draw.choice(["\(id.time)", "\(id.time - 1)-7", "\(id.time)-\(id.sequence &+ 1)"])
    }

    private var pendingID: String { (draw.oneIn(6) ? nil : pick(pending.map(\.key))?.text) ?? id }

    private func bound(_ end: String, near id: String) -> String { draw.choice([end, end, id, "(" + id]) }

    /// Often about the idle time of a pending entry.
    private var idleMin: String {
        guard hasClock else { return draw.choice(["0", "0", StreamDraw.years]) }
        let idle: Int = pending.isEmpty ? 5 : min(now - draw.choice(pending).value.deliveryTime, 100_000)
        return draw.choice(["0", "1", "\(idle)", "\(idle + draw.number(1...20))", "30", StreamDraw.years])
    }

    /// Most entries have the same fields, which a page stores only once.
    private var fields: Words {
        let names: Words = draw.oneIn(3) ? several { "field\(draw.number(0...2))" } : ["field0"]
        return names.flatMap { [$0, DataDraw.text(draw)] }
    }

    /// Usually above the last ID. An ID that is ahead of the clock would make `*` differ from what a model without a clock sends.
    private var newID: String {
        let (time, sequence): (UInt64, UInt64) = (max(stream.lastID.time, 1), stream.lastID.sequence)
        let later: UInt64 = min(time + draw.choice([1, 1, 200, 70_000]), hasClock ? .max : UInt64(now))
        let last: String = later < now ? "\(later)-\(UInt64.max)" : id
        return draw.choice([
            "\(time)-\(sequence &+ draw.choice([1, 1, 5_000]))", "\(later)-\(draw.number(0...2))", "\(later)", last,
        ])
    }

    private var trimming: Words {
        let length: Int = stream.entries.count
        let kept: Int = draw.choice([draw.number(0...length), max(0, length - draw.number(0...3))])
        let goal: Words = draw.oneIn(2) ? ["MAXLEN", "\(kept)"] : ["MINID", id]
        guard hasClock, draw.oneIn(2) else { return [goal[0]] + sometimes("=") + [goal[1]] + policy }
        return [goal[0], "~", goal[1]] + sometimes("LIMIT", "\(draw.choice([0, 1, 3, 20]))", oneIn: 3) + policy
    }

    // MARK: commands

    func command() -> Words {
        // The model copies a stream for each change.
        if stream.entries.count > 300 { return ["XTRIM", key, "MAXLEN", "\(draw.number(0...200))", "DELREF"] }
        if stream.entries.count < 3 && draw.oneIn(2) { return add() }
        if stream.groups.isEmpty && draw.oneIn(2) { return createGroup() }
        if !stream.groups.isEmpty && pending.isEmpty && draw.oneIn(3) { return readGroup() }
        switch draw.number(0...19) {
        case 0...3: return add()
        case 4...6: return remove()
        case 7...8: return changePosition()
        case 9...11: return readGroup()
        case 12...15: return changePending()
        case 16...17: return readEntries()
        default: return inspect()
        }
    }

    /// Reads all state that a client can see. The count differs, because a pipeline has no equal commands.
    func readBack() -> Words { ["XINFO", "STREAM", key, "FULL", "COUNT", "\(draw.number(20...400))"] }

    func add() -> Words {
        // A rehearsal can predict what `*` gives only while the last ID is ahead of the clock.
        if draw is Rehearsal && stream.lastID.time < now + 200 { return ["XADD", key, "\(now + 500)-*"] + fields }
        let start: Words = ["XADD", key] + sometimes("NOMKSTREAM", oneIn: 8) + (draw.oneIn(6) ? trimming : [])
        guard hasClock, draw.oneIn(4) else {
            let time: UInt64 = min(stream.lastID.time + draw.choice([0, 0, 1]), hasClock ? .max : UInt64(now))
            return start + [draw.choice(["*", "*", "\(time)-*", newID])] + fields
        }
        if draw.oneIn(3) {
            let pairs: Words = several { "\(draw.number(0...1))" }.flatMap { ["field" + $0, draw.choice(["0", "1"])] }
            return start + ["IDMPAUTO", "automatic", "*"] + pairs
        }
        return start + ["IDMP"] + idempotentID + ["*"] + fields
    }

    private var idempotentID: Words { ["producer\(draw.number(0...1))", "id\(draw.number(0...3))"] }

    private func remove() -> Words {
        switch draw.number(0...3) {
        case 0: ["XDEL", key] + several { pendingID }
        case 1: ["XDELEX", key] + policy + listed(several { draw.oneIn(2) ? id : pendingID })
        case 2: ["XACKDEL", key, group] + policy + listed(several { pendingID })
        default: ["XTRIM", key] + trimming
        }
    }

    private var entriesRead: Words { sometimes("ENTRIESREAD", "\(draw.number(-1...stream.entriesAdded + 1))") }

    private func createGroup() -> Words {
        ["XGROUP", "CREATE", key, "group\(draw.number(0...2))", draw.choice(["0", "0", "$", id])]
            + sometimes("MKSTREAM", oneIn: 2)
            + entriesRead
    }

    /// The commands on the positions of the stream and its groups, and on its consumers and producers.
    func changePosition() -> Words {
        switch draw.number(0...(hasClock ? 11 : 9)) {
        case 0...1: createGroup()
        case 2...3: ["XGROUP", "SETID", key, group, draw.choice(["0", "$", id, id])] + entriesRead
        case 4: ["XGROUP", "DESTROY", key, group]
        case 5: ["XGROUP", "CREATECONSUMER", key, group, consumer]
        case 6...7: ["XGROUP", "DELCONSUMER", key, group, consumer]
        case 8...9:
            ["XSETID", key, draw.choice([id, newID, stream.lastID.text])]
                + sometimes("ENTRIESADDED", "\(max(0, stream.entries.count + draw.number(-1...4)))", oneIn: 3)
                + sometimes("MAXDELETEDID", id, oneIn: 3)
        case 10: ["XIDMPRECORD", key] + idempotentID + [id]
        default:
            ["XCFGSET", key] + sometimes("IDMP-DURATION", draw.choice(["1", "100"]), oneIn: 2)
                + ["IDMP-MAXSIZE", draw.choice(["1", "2", "3", "100"])]
        }
    }

    /// Usually only this key.
    private var keys: Words {
        let other: String = DataDraw.key(of: "stream", draw)
        return other == key || !draw.oneIn(4) ? [key] : draw.choice([[key, other], [other, key]])
    }

    private func readGroup() -> Words {
        let keys: Words = keys.filter { draw.oneIn(8) || $0 == key || StreamDraw(draw, key: $0).stream.groups[group] != nil }
        // Without a clock, the order of the delivery times is unknown.
        let claim: Words = sometimes("CLAIM", hasClock ? idleMin : StreamDraw.years, oneIn: 3)
        let starts: Words = keys.map { _ in draw.oneIn(4) ? draw.choice(["0", pendingID]) : ">" }
        return ["XREADGROUP", "GROUP", group, consumer] + count + claim + sometimes("NOACK", oneIn: 8) + ["STREAMS"] + keys
            + starts
    }

    func changePending() -> Words {
        let retries: Words = sometimes("RETRYCOUNT", "\(draw.number(0...5))", oneIn: 6)
        switch draw.number(0...7) {
        case 0...1: return ["XACK", key, group] + several { pendingID }
        case 2...3:
            let time: Int = hasClock ? now + draw.number(-200...50) : draw.number(1...3)
            let backdating: Words = draw.choice([[], [], ["IDLE", "\(draw.number(0...200))"], ["TIME", "\(time)"]])
            let options: Words =
                backdating + retries + sometimes("FORCE") + sometimes("JUSTID") + sometimes("LASTID", id, oneIn: 8)
            return ["XCLAIM", key, group, consumer, idleMin] + several { pendingID } + options
        case 4...5:
            return ["XAUTOCLAIM", key, group, consumer, idleMin, bound("0", near: pendingID)] + count + sometimes("JUSTID")
        default:
            return ["XNACK", key, group, draw.choice(["SILENT", "FAIL", "FATAL"])] + listed(several { pendingID }) + retries
                + sometimes("FORCE")
        }
    }

    private func readEntries() -> Words {
        switch draw.number(0...5) {
        case 0...1:
            return ["XRANGE", key, bound("-", near: id), bound("+", near: id)] + (draw.oneIn(30) ? ["COUNT", "0"] : count)
        case 2...3: return ["XREVRANGE", key, bound("+", near: id), bound("-", near: id)] + count
        default:
            let keys: Words = keys
            return ["XREAD"] + count + ["STREAMS"] + keys + keys.map { _ in draw.choice([id, id, id, "0", "+", "$"]) }
        }
    }

    private func inspect() -> Words {
        switch draw.number(0...8) {
        case 0: ["XLEN", key]
        case 1: ["XPENDING", key, group]
        case 2...4:
            ["XPENDING", key, group] + sometimes("IDLE", idleMin, oneIn: 3)
                + [bound("-", near: pendingID), bound("+", near: pendingID), "\(draw.choice([0, 1, 2, 50, 50]))"]
                + sometimes(consumer, oneIn: 3)
        case 5: ["XINFO", "GROUPS", key]
        case 6: ["XINFO", "CONSUMERS", key, group]
        default: ["XINFO", "STREAM", key] + draw.choice([[], [], ["FULL"], ["FULL", "COUNT", "2"]])
        }
    }

    /// XREAD or XREADGROUP with BLOCK. Readers of one stream differ in their IDs, counts, groups and consumers.
    func blockingRead(milliseconds: Int) -> Words {
        let block: Words = count + ["BLOCK", "\(milliseconds)"]
        if draw.oneIn(2) {
            let keys: Words = keys
            let ahead: String = "\(max(now, Int(stream.lastID.time)) + draw.choice([0, 0, 1, 20]))-\(draw.number(0...3))"
            return ["XREAD"] + block + ["STREAMS"] + keys
                + keys.map { _ in draw.choice(["$", "$", "+", stream.lastID.text, ahead, id]) }
        }
        let start: Words = ["XREADGROUP", "GROUP", group, consumer] + block + sometimes("NOACK", oneIn: 8)
        // The order in which the claim timers of several streams expire is unspecified.
        if draw.oneIn(3) {
            return start + ["CLAIM", draw.choice([idleMin, "20", "60"]), "STREAMS", key, ">"]
        }
        let keys: Words = keys
        return start + ["STREAMS"] + keys + keys.map { _ in ">" }
    }

    // MARK: steps

    /// Enough entries for several pages, and a group with many of them pending.
    func fillingStep(entriesMax: Int) -> [Words] {
        let count: Int = draw.number(8...entriesMax)
        let reads: [Words] = (0...1).map {
            ["XREADGROUP", "GROUP", group, "consumer\($0)", "COUNT", "\(draw.number(1...count))", "STREAMS", key, ">"]
        }
        return [["MULTI"], ["XGROUP", "CREATE", key, group, "0", "MKSTREAM"]]
            + (0..<count).map { _ in ["XADD", key, "*"] + fields }
            + reads + [["EXEC"]]
    }
}
