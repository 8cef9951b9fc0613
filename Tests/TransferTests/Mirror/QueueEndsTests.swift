import Base
import RESP
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport
@testable import Transfer

/// Patches one state machine from another, as `LargeKeys` schedules it.
private final class Pair {
    let (source, target) = (LogDriver(), LogDriver())
    private let isStream: Bool
    private let key = LargeKeys.Key(Array("q".utf8), in: 0)
    private var keys = LargeKeys()
    private var now = Instant(nanoseconds: 0)
    private(set) var (copies, sentBytes) = (0, 0)

    init(isStream: Bool) { self.isStream = isStream }

    private func ask(_ driver: LogDriver, _ commands: [Words]) -> [Reply] {
        commands.map { command in
            var parser = ReplyParser()
            guard case .reply(let reply, _) = driver.call(bytes: command).withView({ parser.next(in: $0) }) else { return .null }
            return reply
        }
    }

    func write(_ line: String) {
        source.call(line)
        source.pass(milliseconds: 1)
        target.pass(milliseconds: 1)
        _ = keys.holdsBack(key, changedAt: now)
    }

    func copy() {
        target.call("DEL q")
        let payload = ask(source, [Words("DUMP", key.name)])[0].content
        if !payload.isEmpty { target.call(bytes: Words("RESTORE", key.name, "0") + [payload]) }
        let ends: any QueueEnds = isStream ? StreamEnds(key.name, bytes: 0, keepsProducers: true) : ListEnds(key.name, bytes: 0)
        keys.copied(key, bytes: 1 << 20, ends: ends, now: now)
        copies += 1
    }

    func round() {
        now = now + .milliseconds(100)
        for job in [LargeKeys.Job.patch, .check, .copy] where keys.due(job, now: now) == [key] {
            guard job != .copy, let ends = keys.ends(of: key, for: job, now: now) else { return copy() }
            let present = ask(target, ends.targetReads(checksPage: job == .check))
            if present.contains(where: \.isError) { return copy() }
            let wanted = ask(source, ends.sourceReads(target: present))
            if wanted.contains(where: \.isError) { return copy() }
            let patch = ends.patch(target: present, source: wanted)
            let replies = ask(target, patch.commands)
            #expect(replies.filter(\.isError).map(\.text) == [])
            let sent = patch.commands.joined().joined().count
            sentBytes += sent
            let step = LargeKeys.Step(outcome: patch.outcome(replies.last), valueBytes: 1 << 20, readBytes: 0, sentBytes: sent)
            _ = keys.finish(step, of: key, job, from: now)
        }
    }

    /// Runs until the schedule calls the copy exact, and returns whether it is.
    func settles() -> Bool {
        for _ in 0..<500 where keys.backlog.keys > 0 { round() }
        let values = [source, target].map { DumpedKey(payload: ask($0, [Words("DUMP", key.name)])[0].content, expiryTime: nil) }
            .map { $0.payload.isEmpty ? nil : $0 }
        return keys.backlog.keys == 0 && DumpedKey.areEqual(values[0], values[1], horizon: 0, comparesFieldTTLs: true)
    }
}

@Suite struct QueueEndsTests {
    private let padding = String(repeating: "x", count: 500)

    /// - Parameter kinds: the number of different elements. With few, many shifts fit the ends.
    @Test(arguments: [1, 2, 5, 1_000_000], [false, true]) func aListBecomesExact(kinds: Int, editsMiddle: Bool) {
        var random = RandomGenerator(seed: UInt64(kinds))
        func elements(_ count: Int) -> String {
            (0..<count).map { _ in "\(random.chance(1, in: 50) ? kinds : random.index(below: kinds))" + padding }.joined(
                separator: " ")
        }
        let pair = Pair(isStream: false)
        pair.source.call("RPUSH q " + elements(1500))
        pair.copy()
        for number in 1...400 {
            let (count, index) = (1 + random.index(below: 20), random.index(below: 1000))
            let lines = [
                "LPUSH q " + elements(count), "RPUSH q " + elements(count), "LPOP q \(count)", "RPOP q \(count)",
                "LTRIM q 1 -2", "RPUSH q " + elements(2), "LMOVE q q LEFT RIGHT", "LMOVE q q RIGHT LEFT",
                "LSET q \(index) " + elements(1), "LREM q 1 " + elements(1), "LINSERT q AFTER \(kinds)\(padding) " + elements(1),
            ]
            pair.write(lines[random.index(below: editsMiddle ? lines.count : 8)])
            if random.chance(1, in: 2) { pair.round() }
            if number % 20 == 0 { #expect(pair.settles(), "after write \(number)") }
        }
        if kinds > 1000 && !editsMiddle { #expect(pair.copies == 1 && pair.sentBytes < 2_000_000) }
    }

    @Test func aListGetsALateEditAndABurstWithoutACopy() {
        let pair = Pair(isStream: false)
        pair.source.call("RPUSH q " + (0..<3000).map { "\($0)" + padding }.joined(separator: " "))
        pair.copy()
        for line in ["LSET q 1700 other", "RPUSH q " + (0..<300).map { "new\($0)" }.joined(separator: " "), "LPOP q 400"] {
            pair.write(line)
            #expect(pair.settles())
        }
        #expect(pair.copies == 1 && pair.sentBytes < 3000)
    }

    @Test(arguments: 1...4) func aStreamWithGroupsBecomesExactWithoutACopy(seed: Int) {
        var random = RandomGenerator(seed: UInt64(seed))
        let pair = Pair(isStream: true)
        var last = 1200
        for id in 1...last { pair.source.call("XADD q \(id)-0 f \(id)\(padding)") }
        pair.source.call("XGROUP CREATE q g0 0")
        pair.copy()
        for number in 1...400 {
            let (group, consumer) = ("g\(random.index(below: 2))", "c\(random.index(below: 3))")
            let ids = (0..<8).map { _ in "\(1 + random.index(below: min(last, seed % 2 == 0 ? last : 2 * number)))-0" }.joined(
                separator: " ")
            let lines = [
                "XADD q \(last + 1)-0 f \(padding)", "XADD q MAXLEN 1100 \(last + 1)-0 a 1 b 2", "XDEL q \(ids)",
                "XDEL q \(last)-0",
                "XREADGROUP GROUP \(group) \(consumer) COUNT 9 STREAMS q >",
                "XREADGROUP GROUP \(group) \(consumer) COUNT 3 STREAMS q 0",
                "XACK q \(group) \(ids)", "XCLAIM q \(group) \(consumer) 0 \(ids)",
                "XAUTOCLAIM q \(group) \(consumer) 0 0 COUNT 2",
                "XGROUP CREATE q g1 $", "XGROUP DESTROY q g1", "XGROUP DELCONSUMER q \(group) \(consumer)",
                "XGROUP SETID q g1 \(last - 20)-0", "XTRIM q MINID \(number)",
            ]
            let choice = random.index(below: lines.count)
            if choice < 2 { last += 1 }
            pair.write(lines[choice])
            if random.chance(1, in: 2) { pair.round() }
            if number % 20 == 0 { #expect(pair.settles(), "after write \(number)") }
        }
        #expect(pair.copies == 1)
    }

    @Test func aStreamKeepsAPendingEntryThatTheTargetNeverSaw() {
        let pair = Pair(isStream: true)
        for line in ["XADD q 1-0 f v", "XGROUP CREATE q g $"] { pair.source.call(line) }
        pair.copy()
        for (id, removal) in [(2, "XDEL q 2-0"), (3, "XTRIM q MAXLEN 0")] {
            for line in ["XADD q \(id)-0 f v", "XREADGROUP GROUP g c STREAMS q >", removal] { pair.write(line) }
            #expect(pair.settles())
        }
        #expect(pair.copies == 1)
    }

    @Test(arguments: ["XADD q 700-0 f other", "XADD q 700-1 f same"])
    func aReplacedStreamIsCopied(line: String) {
        let pair = Pair(isStream: true)
        for id in 1...1500 { pair.source.call("XADD q \(id)-0 f same") }
        pair.copy()
        pair.write("DEL q")
        for id in 1...1500 { pair.write(id == 700 ? line : "XADD q \(id)-0 f same") }
        #expect(pair.settles() && pair.copies == 2)
    }

    @Test(arguments: ["XNACK q g FAIL IDS 1 1-0", "XADD q IDMP producer id * f v", "XCFGSET q IDMP-MAXSIZE 7"])
    func stateThatNoCommandReturnsIsCopied(line: String) {
        let pair = Pair(isStream: true)
        for line in ["XADD q 1-0 f v", "XGROUP CREATE q g 0", "XREADGROUP GROUP g c STREAMS q >"] { pair.source.call(line) }
        pair.copy()
        pair.write(line)
        #expect(pair.settles() && pair.copies == 2)
    }
}
