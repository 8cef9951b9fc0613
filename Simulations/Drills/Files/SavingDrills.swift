import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// When and how fast a node writes its state files (docs/internals/state-files.md).
final class SavingDrills: SteppedDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("commands", commands), exercise("threshold", threshold), exercise("failures", failures),
            exercise("pace", pace), exercise("reload", reload),
        ]
    }

    private var seconds: Int64 { now.wall.microseconds / 1_000_000 }

    private func begins(_ count: Int, line: Int = #line) {
        pass(promptly)
        same(takeOperations("extend … 0+1").count, count, line: line)
    }

    /// The commands answer as in Redis, and write one file for each request that finds unsaved entries.
    func commands() throws(Violation) {
        try start()
        let busy: String = "-ERR Background save already in progress"
        replies(["BGSAVE now": "-ERR syntax error", "BGSAVE schedule now": "-ERR syntax error"])
        shows(["rdb_last_bgsave_status": "ok", "rdb_last_bgsave_time_sec": -1, "rdb_saves": 0])
        for (command, text) in [
            ("BGSAVE schedule", "Background saving"), ("BGREWRITEAOF", "Background append only file rewriting"),
        ] {
            holds = "publish…"
            replies(["SET k 1": "OK", command: "\(text) started", "SAVE": busy, "BGSAVE": busy])
            let index: Int = applied
            replies(["SET k 2": "OK", command: "\(text) scheduled"])
            skip(.milliseconds(2_000))
            shows(["rdb_bgsave_in_progress": 1, "rdb_current_bgsave_time_sec": 2])
            did(
                "extend state-\(index) 0+1, extend state-\(index) 1+1, extend state-\(index) 2+1, publish state-\(index)",
                only: "…state…")
            logged("debug: writing a state file through entry \(index), 1 keys")
            skip(.milliseconds(500))
            release(holding: "publish…")
            logged("info: state file through entry \(index): 12 KiB, 1 keys, 2500 ms", only: "info…")
            shows(["rdb_last_bgsave_time_sec": 2, "rdb_changes_since_last_save": 1, "state_file_index": index])
            replies([command: "\(text) scheduled"])
            release()
            begins(1)
            for (again, reply) in [(command, "\(text) started"), ("BGSAVE", "Background saving started"), ("SAVE", "OK")] {
                skip(.milliseconds(1_000))
                replies([again: reply, "LASTSAVE": "\(seconds)"])
            }
            append()
            begins(0)
            forget()
        }
        shows(["rdb_saves": 4, "rdb_changes_since_last_save": 0, "rdb_last_bgsave_status": "ok"])
    }

    /// A file is due when the log has grown by more than the minimum or the last file, plus up to three eighths by node id.
    func threshold() throws(Violation) {
        (options.stateFiles.logBytesMin, options.log.segmentBytes) = (8 * 4096, 64 * 4096)
        for (id, bytes, blocks) in [(4, 0, 8), (1, 55_000, 18), (3, 0, 11)] {
            identity.nodeID = NodeID(UInt32(id))
            try start()
            call("SETRANGE k \(bytes) x")
            save()
            append(blocks: blocks)
            begins(1)
            append()
            begins(1)
        }
        // The log from before a restart counts too.
        append(blocks: 6)
        try start(directory)
        same(node.stateFilesWritten, 0)
        append(blocks: 6)
        begins(1)
    }

    /// A failed file is removed and retried after 10 s. The delay doubles with each failed verification, up to six times.
    func failures() throws(Violation) {
        options.stateFiles.logBytesMin = 16 * 4096
        try start()
        for step in ["extend…", "publish…"] {
            append()
            refuses = step
            replies([
                "DEBUG RELOAD": "-ERR Error trying to save the state: EIO",
                "SAVE": "-ERR the state file could not be written: EIO",
            ])
            let line: String = "error: a state file could not be written: EIO; the previous state file …"
            logged(line, line, only: "error…")
            did("discard state-\(applied), discard state-\(applied)", only: "discard…")
            shows(["rdb_last_bgsave_status": "err", "storage_warning": "…EIO…", "rdb_bgsave_in_progress": 0])
            refuses = ""
            skip(.milliseconds(10_000), less: 1)
            same(node.nextDeadline, now.instant + Nanoseconds(1))
            did("", only: "extend…")
            begins(1)
            shows(["rdb_last_bgsave_status": "ok", "storage_warning": ""])
        }
        for delays: [UInt64] in [[10, 20, 40, 80, 160, 320, 640, 640], [10]] {
            refuses = "read…"
            append(blocks: 20)
            skip(.milliseconds(50))
            for delay in delays {
                logged(
                    "error: a state file failed verification: \(stateName(applied)) is damaged at offset 0: EIO; …",
                    only: "error…")
                skip(.milliseconds(delay * 1_000), less: 1)
                logged(only: "error…")
                skip(Nanoseconds(1))
            }
            refuses = ""
            save()
            forget()
        }
        // With a short log, a failed verification is not retried. A valid file with another header fails it too.
        holds = "read…"
        replies(["SET k v": "OK", "BGSAVE": "…started"])
        begins(1)
        disk.install(FileName(stateName(applied)), bytes: directory[stateName(applied)]?.stateFile(header: [72: 1]).bytes ?? [])
        release()
        logged("error: … its contents differ from the recorded state; …", only: "error…")
        skip(.milliseconds(20_000))
        begins(0)
        same(node.invalidFilesWritten, 1)
    }

    /// Encoding follows the rate and the limit per turn. Both double with every 10 ms without clients, and end after 50 ms.
    func pace() throws(Violation) {
        options.stateFiles.chunkBytes = 4096
        /// Each row is a pause in microseconds, whether a command ends it, and the KiB that the node then encodes.
        func measure(_ rows: [(UInt64, Bool, Int)], line: Int = #line) throws(Violation) {
            try start()
            replies(["DEBUG POPULATE 1800 k 500": "OK", "BGSAVE": "…started"])
            skip(Nanoseconds(1))
            forget()
            for (pause, isBusy, size) in rows {
                world.time = world.time + .microseconds(pause)
                if isBusy { call("PING") } else { run() }
                // Chunk headers take some space too.
                let chunks: Int = takeOperations("extend…").count
                same(size > 0 && chunks == size / 4 + 1 ? size : chunks * 4, size, line: line)
                same(node.nextDeadline <= now.instant + .microseconds(500), true, line: line)
            }
        }
        try measure([
            (5_000, true, 16), (488, true, 0), (1, true, 4), (1_465, true, 12), (9_999, false, 16), (0, true, 0),
            (10_000, false, 32),
            (977, false, 16), (10_000, false, 64), (10_000, false, 128), (19_022, false, 128),
        ])
        holds = "extend…"
        skip(.microseconds(1))
        same(takeOperations("extend…").count / 2, 16)
        release()
        did("read … 0+64, read … 64+64, read … 128+64, read … 192+…", only: "read…")
        same(node.stateFilesWritten, 1)
        // Whatever the rate, the state takes about a minute.
        options.stateFiles.busyBytesPerSecond = 1
        try measure([(3_000_000, true, 16), (100_000, true, 0), (350_000, true, 8)])
        (options.stateFiles.idleTurnBytes, holds) = (100, "extend…")
        options.stateFiles.busyTurnBytes = 100
        try start(directory)
        replies(["BGSAVE": "…started"])
        skip(.milliseconds(50))
        same(takeOperations("extend…").count, 4)
    }

    /// DEBUG RELOAD replays a state file and the log after it, keeps both meanwhile, and reports damage and differences.
    func reload() throws(Violation) {
        (options.scriptSlice, options.scriptQuota) = (500, 2_000)
        try start()
        for saves in 0...1 {
            replies(["EVAL for\ti=1,5000\tdo\tend;return(redis.call('INCR','n')) 0": "\(saves + 1)", "DEBUG RELOAD NOSAVE": "OK"])
            shows(["rdb_saves": saves])
            replies(["DEBUG RELOAD": "OK", "DEBUG RELOAD": "OK"])
            shows(["rdb_saves": saves + 1])
        }
        let (index, base): (Int, LogIndex) = (applied, node.raft.baseIndex)
        append()
        holds = "read log…"
        submit(["DEBUG", "RELOAD", "NOSAVE"], client: 2)
        for _ in 0..<2 { save() }
        did("discard state-\(base)", only: "discard…")
        same(node.raft.baseIndex, base)
        release()
        same(take(client: 2), .ok)
        did("discard state-\(index)", only: "discard…")
        disk.files[FileName(stateName(applied))]?.flip(bit: 4096 * 8)
        let damage: String = "\(stateName(applied)) is damaged at offset 4096: a chunk's checksum is wrong"
        replies(["DEBUG RELOAD": "-ERR Error trying to load the state file: \(damage)"])
        logged("error: self-check: \(damage)", only: "error…")
        begins(1)
        replies(["DEBUG RELOAD": "OK"])
        _ = node.machine.corrupt(key: ByteView("stray"), database: 0)
        replies(["DEBUG RELOAD": "-ERR Error trying to load the log: the state it gives differs from the one in memory"])
        logged("error: self-check: the log through entry \(applied) replays …", only: "error…")
    }
}
