import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// The disk operations of a running node's log.
final class LogSegmentDrills: SteppedDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("recycling", recycling), exercise("sealing", sealing), exercise("tail", tail), exercise("longLog", longLog),
            exercise("repair", repair),
        ]
    }

    private func checkSize(line: Int = #line) {
        shows(["aof_current_size": directory.reduce(0) { $0 + ($1.key.hasPrefix("log") ? $1.value.bytes.count : 0) }], line: line)
    }

    /// Segments are filled to their last block, and recycled once the compaction is durable and no read needs them.
    func recycling() throws(Violation) {
        (options.log.recycledSegmentsMax, options.raft.cacheBytesMax) = (4, 1)
        try start()
        fillSegment()
        for (blocks, operations) in [
            (1, "write log-2 0+1, write log-2 1+1, create log-3 8"), (6, "write log-2 2+6"),
            (
                8,
                "create log-4 9, write log-4 0+1, write log-4 1+8, rename log-3 log-5, write log-5 0+1, write log-5 1+1, create log-6 8"
            ),
            (7, "write log-6 0+1, write log-6 1+7, create log-7 8"),
        ] {
            append(blocks: blocks)
            did(operations)
        }
        let (base, term): (Int, Term) = (save(), node.raft.term)
        append()
        holds = "…log-…+…"
        forget()
        submit(["KV.SNAPSHOT", "LOG", "1"], client: 2)
        replies(["SAVE": "OK"])
        logged("debug: compacting the log through entry \(base)", only: "…compact…")
        did("read log-1 …, write log-7 3+1", only: "…log…")
        checkSize()
        release(only: "write…")
        did("")
        checkSize()
        let baseRecord: String = "base i\(base) t\(term)"
        same(
            lastFrame,
            "\(baseRecord); hard state t\(term) vote 1; \(baseRecord); commit hint i\(base); incarnation \(node.incarnation); trimmed frames before 13"
        )
        release()
        same(take(client: 2)?.items.last, .bulk([]))
        did("rename log-1 log-9, rename log-2 log-10, remove log-4, rename log-5 log-11, remove log-6")
        checkSize()
        save()
        same(lastFrame, "base i\(base + 1) t\(term)")
        run(.diskSpace(free: 1 << 19, fileSystem: 1))
        did("remove log-11, remove log-10", only: "remove…")
        // The commit hint after an entry joins its frame only up to the size limit.
        options.log.frameBytesMax = 2 * 4096
        try start()
        fillSegment()
        for blocks in [2, 3] { append(blocks: blocks) }
        did("write log-2 0+1, write log-2 1+2, write log-2 3+3, write log-2 6+1", only: "write…")
    }

    /// A log that has been idle for over a second gets the commit index and one seal. Each write counts for the latency monitor.
    func sealing() throws(Violation) {
        try start()
        replies(["CONFIG SET latency-monitor-threshold 5": "OK"])
        for segment in [2, 3] {
            fillSegment()
            holds = "write…"
            submit(["DEL", "k"])
            skip(.milliseconds(7))
            release()
            same(take()?.plain, "0")
            replies(["LATENCY LATEST": "[…[log-write … 7 7…"])
            forget()
            skip(.milliseconds(993), less: promptly.rawValue)
            did("")
            skip(Nanoseconds(1))
            did("write log-\(segment) 2+1, write log-\(segment) 3+1")
            same(
                inspect().records.filter { $0.kind != .segment }.suffix(2).map(describe),
                ["commit hint i\(applied)", "frame seal"])
            skip(.milliseconds(2_000))
            did("")
        }
    }

    /// Compaction keeps the fewest entries that span the configured tail, and those after the older state file.
    func tail() throws(Violation) {
        try start()
        for _ in 0..<12 { append(blocks: 1 + random.index(below: 2)) }
        let (older, files): (Int, Directory) = (save(), directory)
        /// The bytes from each entry to the end of the log, without the space between segments.
        func spans() -> [Int] {
            let entries: [InspectedRecord] = inspect().records.filter { $0.kind == .entry }
            var spans: [Int] = entries.map(\.byteCount)
            for (place, entry) in entries.enumerated().dropLast().reversed() {
                let next: InspectedRecord = entries[place + 1]
                spans[place] = spans[place + 1] + (next.file == entry.file ? next.offset - entry.offset : entry.byteCount)
            }
            return spans
        }
        try start(files)
        let first: [Int] = spans()
        for tail in [0, 1, 2 + random.index(below: 5), 7 + random.index(below: 5), older].flatMap({ [first[$0], first[$0] + 1] })
            + [1]
        {
            options.stateFiles.tailBytes = tail
            try start(files)
            let expected: Int = min(spans().lastIndex { $0 >= tail } ?? 0, older)
            replies(["SAVE": "OK"])
            same(Int(node.raft.baseIndex.rawValue), expected)
        }
    }

    /// Every entry of a long log can be read from disk, after replacements and after a compaction.
    func longLog() throws(Violation) {
        let log: LogForger = LogForger(identity)
        (options.raft.cacheBytesMax, options.stateFiles.tailBytes) = (1, 24_000)
        try start([
            logName(1): log.segment(
                1, blocks: 40, [log.record(.incarnation, 7), log.record(.hardState, 0, 9)], log.entries(1...2, term: 1),
                log.entries(1...4200, term: 2)),
            logName(2): log.segment(2, first: 4, log.entries(4098...4200, term: 3), log.entries(4097...4200, term: 4)),
            logName(3): log.segment(3, first: 6, log.entries(4096...4200, term: 5), log.entries(4200...4800, term: 6)),
        ])
        replies(["DEBUG RELOAD NOSAVE": "OK"])
        did("read log-1 3+33, read log-3 1+…", only: "read…")
        save()
        save()
        let first: LogIndex = node.raft.baseIndex.next
        same((4201...4800).contains(first.rawValue), true)
        guard case .bulk(let bytes) = call("KV.SNAPSHOT LOG \(first)").items.last else {
            throw Violation(.drill, "the log is unreadable")
        }
        same(bytes.withView { EntryRecords.decode($0, first: first) }?.count { $0.term == Term(6) }, 4801 - Int(first.rawValue))
    }

    /// An unreadable log continues in a new segment. The warning ends when a state file covers the old ones and they are removed.
    func repair() throws(Violation) {
        try start()
        for (round, reason) in ["EIO", "a record's checksum is wrong", "found a different record at its offset"].enumerated() {
            append()
            guard let entry = inspect().records.last(where: { $0.kind == .entry }), let file = disk.files[FileName(entry.file)]
            else { throw Violation(.drill, "the log has no entry") }
            let (segment, last): (Int, Int) = (round + 1, applied)
            let other: StoredBytes = LogForger(identity).record(.entry, last + 1, 1)
            if round > 0 {
                (round == 1 ? other.flipped(at: 0) : other).bytes.withView {
                    file.write($0, from: 0, count: 32, at: entry.offset)
                }
            }
            let text: String =
                round == 0 ? reason : "\(entry.file) is damaged at offset \(entry.offset): can't read entry \(last): \(reason)"
            (refuses, holds) = (round == 0 ? "read log…" : "", "publish…")
            forget()
            replies(["DEBUG RELOAD NOSAVE": "-ERR Error trying to load the log: \(text)"])
            pass(promptly)
            did("write log-\(segment + 1) 0+1, write log-\(segment + 1) 1+1", only: "write…")
            replies(["DEBUG RELOAD NOSAVE": "-ERR Error trying to load the log: \(text)"])
            logged("error: \(text). The node continues from its in-memory state …", only: "error…")
            if round == 1 { append() }
            release(holding: "write…")
            release(holding: "remove…")
            did("remove log-\(segment)", only: "rem…")
            logged(only: "notice…")
            shows(["storage_warning": "…\(reason)…", "log_first_index": last + 1])
            release()
            logged("notice: a state file has replaced the unreadable part of the log")
            shows(["storage_warning": "", "rdb_saves": round + 1])
        }
        try start(directory)
    }
}
