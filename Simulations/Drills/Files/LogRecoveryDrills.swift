import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// What a starting node and the inspector make of each kind of log (docs/internals/log-format.md).
final class LogRecoveryDrills: SteppedDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("headers", headers), exercise("frames", frames), exercise("records", records), exercise("replay", replay),
            exercise("cleanup", cleanup), exercise("listing", listing), exercise("smallFiles", smallFiles),
        ]
    }

    private lazy var log: LogForger = LogForger(identity)
    /// Four records of 32 bytes.
    private lazy var opening: [StoredBytes] =
        [log.record(.incarnation, 7), log.record(.hardState, 2, 5)] + log.entries(1...2, term: 1)
    private let most: Int = 1 << 62

    override func begin() throws(Violation) {
        try super.begin()
        peers = [NodeID(2), NodeID(3)]
    }

    private func damage(_ segment: Int, _ offset: Int, _ reason: String) -> String {
        "\(logName(segment)) is damaged at offset \(offset): \(reason)"
    }

    private func peer(_ id: Int, _ index: Int, _ vote: Int, _ known: Int, extra: [UInt8] = []) -> StoredBytes {
        log.record(.peer, 9, 4, StoredBytes().u32(id).u64(index, vote, known).raw(extra).bytes)
    }

    /// Starts from segments 1, 2 and so on. `flaws` are the inspector's, each with its offset, size and frame.
    private func judge(_ segments: StoredBytes..., refusal: String? = nil, flaws: String = "", line: Int = #line) {
        same(recover(Directory(uniqueKeysWithValues: segments.enumerated().map { (logName($0 + 1), $1) })), refusal, line: line)
        let found: (records: [InspectedRecord], refusal: String?) = inspect()
        let texts: [String] = found.records.compactMap {
            switch $0.verdict {
            case .good: nil
            case .bad(let reason): "\($0.offset)+\($0.byteCount) #\($0.sequence) \(reason)"
            case .unused(let reason): "unused: \(reason)"
            }
        }
        same(found.refusal, refusal, line: line)
        same(texts.joined(separator: "; "), flaws, line: line)
    }

    /// A segment that is foreign, renamed, resized or out of order is refused by name.
    func headers() {
        let good: StoredBytes = log.segment(1, opening)
        for version in [0, 3] {
            judge(
                log.segment(1, header: [8: version]), refusal: "\(logName(1)) has format version \(version), …",
                flaws: "0+32768 #0 its format version \(version) is unknown")
        }
        for (offset, owner) in [(12, "node 0, this is node 1"), (16, "cluster …"), (24, "cluster …"), (32, "another log…")] {
            let text: String = "\(logName(1)) does not belong to this node: it belongs to \(owner)"
            judge(log.segment(1, header: [offset: good.number(at: offset) ^ 1]), refusal: text, flaws: "0+32768 #1 " + text)
        }
        for first in [0, most + 1] {
            judge(log.segment(1, first: first), refusal: damage(1, 0, "its header says … frame \(first)"))
        }
        for first in [2, most] {
            judge(log.segment(1, first: first), refusal: damage(1, 0, "it begins with frame \(first), … from 1 on are missing"))
        }
        judge(log.segment(2), refusal: damage(1, 0, "…it is segment 2"), flaws: "0+32768 #1 …different segment number")
        judge(good, good, refusal: damage(2, 0, "it is segment 1 …"), flaws: "unused: recycled, not in use yet")
        for size in [68, 8192, 36864] {
            judge(
                good.padded(to: 36864).part(0, size),
                refusal: damage(1, min(size, 32768), "it has \(size) bytes instead of 32768"),
                flaws: "0+\(size) #1 it should have 32768 bytes")
        }
        judge(log.segment(1, header: [56: 0]), refusal: damage(1, 0, "…instead of 0"), flaws: "…have 0 bytes")
        judge(good, good.part(0, 67), flaws: "unused: the file is shorter than a segment header")
        for (offset, reason) in [(0, "the segment header is missing"), (63, "the segment header's checksum is wrong")] {
            judge(
                good.flipped(at: offset), refusal: damage(1, 0, "\(reason), but frame 1 is at offset 4096"),
                flaws: "unused: \(reason)")
        }
        judge(
            good, log.segment(2), refusal: damage(2, 0, "…frame 1, which was read before"), flaws: "0+32768 #1 expected frame 2")
        judge(
            good, log.segment(2, first: 3, []), refusal: damage(1, 8192, "frame 2 is missing … with frame 3"),
            flaws: "0+32768 #3 expected frame 2; 4096+4096 #3 expected frame 2")
        judge(
            good, log.segment(2, first: 2, [log.record(.trimmed, 2)]), refusal: damage(1, 0, "it holds entries that are needed…"))
        judge(
            log.segment(1, first: 2, [log.record(.trimmed, 2), log.record(.base, 3, 1), log.record(.entry, 5, 1)]),
            refusal: damage(1, 0, "entries 4 to 4 of group 0 are missing"))
        for before in [log.record(.entry, 3, 1), log.record(.restart, 3, 1)] {
            judge(
                log.segment(1, first: 2, [before, log.record(.entry, 5, 1)]),
                refusal: damage(1, 4176, "entry 5 … follows entry 3"))
        }
    }

    /// A bad last frame is cut off and zeroed. Any other bad frame is damage.
    func frames() {
        let tail: [StoredBytes] = [log.record(.entry, 3, 1), log.record(.entry, 4, 1, [1, 2, 3])]
        func ending(_ patch: StoredBytes.Patch) -> StoredBytes { log.segment(1, last: patch, opening, tail) }
        let torn: [(file: StoredBytes, reason: String, unreadable: String?)] = [
            (ending([32: 3]), "it has 2 records instead of 3", nil),
            (ending([40: 0]), "its records do not match the frame's checksum", nil),
            (ending([28: 67]), "a record extends past the end of its frame", nil),
            (ending([28: 66]), "a record extends past the end of its frame", "8272+34"),
            (ending([28: 63]), "a record header is truncated", "8272+31"),
            (ending([28: 6 * 4096 - 47]), "it extends past the end of the file", nil),
            (ending([:]).flipped(at: 8306), "a record's checksum is wrong", "8272+40"),
            (log.segment(1, opening, [log.record(.unknown, 0)]), "a record's type 10 is unknown", "8240+32"),
        ]
        for (file, reason, unreadable) in torn {
            judge(file, flaws: "unused: never completed: \(reason)" + (unreadable.map { "; \($0) #2 \(reason)" } ?? ""))
            run()
            did("write log-1 1+1, write log-1 2+1, write log-1 2+1, create log-2 8")
            logged(
                "notice: node 1, incarnation …: log of 1 segments, 1 frames read; last entry 2, term 5, applied 0",
                "notice: \(logName(1)): truncated frame 2, … at offset 8192, which was never completed (\(reason))",
                only: "…frame…")
        }
        for file in [ending([0: 0]), ending([16: 2]), ending([24: 3]), ending([36: 1]), ending([:]).flipped(at: 8236)] {
            judge(file)
            same(node.lastIndex, LogIndex(2))
        }
        judge(
            log.segment(1, last: [8: 3], opening), refusal: damage(1, 4096, "frame 1 … frame 3 follows at offset 4096"),
            flaws: "4096+4096 #3 expected frame 1")
        let sealed: StoredBytes = log.segment(1, opening, tail, [])
        judge(
            sealed.flipped(at: 8192),
            refusal: damage(1, 8192, "frame 2 is damaged (its header is unreadable), and frame 3 follows at offset 12288"),
            flaws: "8192+4096 #2 there is no readable frame; 12288+4096 #3 expected frame 2")
        judge(
            sealed.flipped(at: 8240),
            refusal: damage(1, 8192, "frame 2 is damaged (a record's checksum is wrong), and frame 3 …"),
            flaws: "8192+4096 #2 a record's checksum is wrong; 8240+72 #2 …")
    }

    /// A record with a valid checksum is still refused if its numbers are out of range, and accepted up to the limits.
    func records() {
        let (range, invalid): (String, String) = ("a record's numbers are out of range", "a peer state record is invalid")
        let table: [(StoredBytes, String)] = [
            (log.record(.commitHint, most + 1), range), (log.record(.hardState, 0, most + 1), range),
            (log.record(.hardState, 1 << 32, 6), "a vote has an invalid node id"),
            (log.record(.entry, 4, 1), "entry 4 of group 0 follows entry 2"),
            (log.record(.entry, 1, 1), "entry 1 … follows entry 2"),
            (log.record(.entry, 2, 1, group: 1), "entry 2 of group 1 follows entry 0"),
            (log.record(.base, 0), "the log's base moves back to index 0"), (log.record(.restart, 0), "the log restarts at…"),
            (peer(0, 1, 1, 1), invalid), (peer(2, most + 1, 1, 1), invalid), (peer(2, 1, most + 1, 1), invalid),
            (peer(2, 1, 1, most + 1), invalid), (peer(2, 1, 1, 1, extra: [0]), invalid),
        ]
        for (record, reason) in table {
            judge(log.segment(1, opening, [log.record(.base, 1, 1), record]), refusal: damage(1, 8272, reason))
        }
        judge(
            log.segment(1, [log.record(.entry, 1, 1, kind: 9)]), refusal: damage(1, 4144, "an entry has unknown kind 9"),
            flaws: "4144+32 #1 its kind is unknown")
        judge(
            log.segment(
                1, opening,
                [log.record(.hardState, 0xFFFF_FFFF, most), log.record(.incarnation, most), peer(2, most, most, most)]))
        same(position, "base 0/0, last 2/1, vote 4294967295/\(most), committed 0, applied 0")
    }

    /// Later records replace earlier ones, other groups are ignored, and only the cache's share of applied entries stays in RAM.
    func replay() {
        let foreign: [StoredBytes] = [LogForger.Kind.entry, .hardState, .commitHint, .base, .restart].map {
            log.record($0, 1, 9, group: 1)
        }
        judge(log.segment(1, opening, foreign, [log.record(.entry, 3, 1)]))
        same(position, "base 0/0, last 3/1, vote 2/5, committed 0, applied 0")
        let members: [UInt8] = StoredBytes([2]).u32(1).u32(2).raw([0, 0]).u32(3).raw([0, 0]).bytes
        for (index, voters) in [(4, 2), (3, 3)] {
            judge(
                log.segment(1, opening, [log.record(.entry, 3, 3, kind: 2, members), log.record(.entry, index, index * 2 - 4)]))
            same([node.raft.configuration.voters.count, Int(node.raft.lastTerm.rawValue)], [voters, index * 2 - 4])
        }
        for flags in 0...3 {
            judge(
                log.segment(
                    1, opening,
                    [
                        log.record(.standing, 3 - flags), log.record(.standing, flags), peer(2, 1, 1, 1), peer(3, 1, 1, 1),
                        peer(2, 6, 3, 7),
                    ]))
            let known: KnownPeerState = node.knownState(of: NodeID(2))
            same("\(known.incarnation) \(known.term) \(known.index) \(known.votedIn) \(known.knownIn)", "9 4 6 3 7")
            same([node.isRaftResyncing, node.isDiverged], [flags & 1 != 0, flags & 2 != 0])
        }
        let sized: [StoredBytes] = [3, 4, 5, 5, 6].map { log.record(.entry, $0, 2, kind: 2, members) }
        let size: Int = members.count
        for (cache, hint, first) in [(4 * size, 6, 1), (3 * size, 6, 4), (3 * size - 1, 6, 5), (1, 4, 5), (1, 6, 6)] {
            options.raft.spareCacheBytesMax = cache
            judge(
                log.segment(
                    1, opening, sized, [log.record(.hardState, 0, 6), log.record(.commitHint, hint), log.record(.commitHint, 1)]))
            same(
                "\(position), from \(node.raft.firstCachedIndex)",
                "base 0/0, last 6/2, vote 0/6, committed \(hint), applied \(hint), from \(first)")
        }
    }

    /// A start repeats the last write, finishes an interrupted compaction, removes leftovers, and leaves other files alone.
    func cleanup() {
        let zeros: StoredBytes = StoredBytes([0]).padded(to: 32768)
        options.log.recycledSegmentsMax = 2
        var files: Directory = [
            logName(1): log.segment(1, []), logName(2): log.segment(2, first: 2, opening + [log.record(.trimmed, 2)]),
        ]
        let leftovers: [String] = [logName(8), logName(9), stateName(1), stateName(most)].map { $0 + ".new" }
        let others: [String] = [
            "log-7", "log-7.new", logName(7) + ".old", logName(most + 1), "state-0-1", "state-1", stateName(1) + ".old",
            stateName(most + 1), "state-00000001-0000000000000001",
        ]
        for name in leftovers + others + [4, 5, 6].map(logName) { files[name] = zeros }
        files[logName(3)] = zeros.part(0, 4096)
        same(recover(files), nil)
        run()
        did(
            "remove \(leftovers[2]), remove \(leftovers[3]), write log-2 1+1, remove \(leftovers[0]), remove \(leftovers[1]), "
                + "remove log-3, remove log-6, write log-2 2+1, remove log-1")
        logged(only: "error…")
        same(progress.joined(separator: " "), "1/41 9/41 17/41 25/41 33/41 41/41 41/41")
        judge(log.segment(1, header: [8: 1], opening))
        run()
        did("write log-1 1+1, create log-2 8, write log-2 0+1, write log-2 1+1, create log-3 8")
        let known: [StoredBytes] = [2, 3].map { log.record(.peer, 0, 0, StoredBytes().u32($0).u64(0, 0, 7).bytes) }
        let written: StoredBytes = log.segment(2, first: 2, [log.record(.incarnation, Int(node.incarnation.rawValue))] + known)
        same(directory[logName(2)]?.bytes == written.bytes, true)
        judge(log.segment(1, opening), log.segment(2, first: 2))
        run()
        did("write log-2 0+1, write log-2 1+1, create log-3 8")
        let large: StoredBytes = log.record(.entry, 1, 1, group: 1, zeros.padded(to: 1 << 20).bytes)
        same(recover([logName(1): log.segment(1, blocks: 520, opening, [], [large], []), logName(most): zeros]), nil)
        same(progress.joined(separator: " "), "8/528 264/528 520/528 528/528 528/528")
    }

    /// The inspector shows every kind of record with its own fields.
    func listing() {
        let table: [(record: StoredBytes, text: String)] = [
            (log.record(.incarnation, 7), "incarnation 7"), (log.record(.hardState, 0, 4), "g0 hard state t4 no vote"),
            (log.record(.hardState, 1, 4), "g0 hard state t4 vote 1"),
            (log.record(.entry, 1, 2), "g0 entry i1 t2 empty, 0 bytes"),
            (log.record(.commitHint, 1), "g0 commit hint i1"), (log.record(.base, 3, 2, group: 2), "g2 base i3 t2"),
            (log.record(.restart, 3, 4, group: 2), "g2 restart i3 t4"), (log.record(.trimmed, 1), "trimmed frames before 1"),
            (log.record(.standing, 2), "standing diverged from the majority"),
            (log.record(.standing, 1), "standing lost data, resyncing"),
            (log.record(.standing, 0), "standing healthy"),
            (peer(2, 6, 0, 7), "peer node 2, incarnation 9, had entry 6 in term 4, seen by this node's incarnation 7"),
            (peer(3, 6, 3, 7), "peer node 3, … term 4, voted for this node in term 3, seen…"),
        ]
        judge(log.segment(1, table.map(\.record), []))
        var expected: [String] = [
            "0+32768 segment cluster \(identity.clusterID), node 1, segment 1", "4096+4096 frame 13 records",
        ]
        var offset: Int = 4144
        for (record, text) in table {
            expected.append("\(offset)+\(record.bytes.count) \(text)")
            offset += record.bytes.count
        }
        let found: [String] = inspect().records.map {
            "\($0.offset)+\($0.byteCount) \($0.group.map { "g\($0) " } ?? "")\(describe($0))"
        }
        same(found.joined(separator: "; "), expected.joined(separator: "; ") + "; 8192+4096 frame seal")
    }

    /// The files that `kvd` reads before it starts a node have their documented bytes, and each defect has its own error.
    func smallFiles() {
        func read<Content>(_ file: StoredBytes, _ decode: (ByteView) throws -> Content) -> String {
            file.bytes.withView { view in do { return "\(try decode(view))" } catch { return "\(error)" } }
        }
        let own: StoredBytes = StoredBytes(magic: "CORACLID").u32(1).owner(identity)
        same(identity.encode(), own.checksummed().bytes)
        for (file, text) in [
            (own, "…offset 0: it has 40 bytes instead of 44"),
            (own.flipped(at: 0).checksummed(), "…offset 0: it is not an identity file"),
            (own.checksummed().flipped(at: 39), "…offset 40: its checksum…"), (own.patched([8: 2]).checksummed(), "…version 2,…"),
        ] { same(read(file, NodeIdentity.decode), text) }
        let head: StoredBytes = StoredBytes(magic: "CORACLMB").u32(1)
        let one: StoredBytes = head.u32(1).u32(4)
        same(MemberList([NodeID(4)]).encode(), one.checksummed().bytes)
        for (file, text) in [
            (one, "node 4"), (head.u32(2).u32(4).u32(6), "nodes 4 and 6"),
            (one.part(0, 19), "…offset 0: it is not a member list file"),
            (one.flipped(at: 0), "…not a member list file"), (one.patched([8: 2]), "…version 2,…"),
            (one.u32(5), "…it has 28 bytes,…"),
            (one.raw([0]), "…it has 25 bytes,…"),
        ] { same(read(file.checksummed(), MemberList.decode), text) }
    }
}
