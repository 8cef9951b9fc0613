import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// Starting from state files, and after a crash inside an entry.
final class StateRecoveryDrills: SteppedDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("damage", damage), exercise("logAndFile", logAndFile), exercise("restart", restart),
            exercise("crashLoop", crashLoop),
        ]
    }

    /// A damaged state file is skipped, with the place and the reason. A foreign one, or a gap before the log, stops the start.
    func damage() throws(Violation) {
        try start()
        let (older, newer, files): (Int, Int, Directory) = (save(), save(), directory)
        let name: String = stateName(newer)
        guard let good = files[name] else { throw Violation(.drill, "SAVE does not write \(name)") }
        same(good.stateFile(header: [8: 1, 12: 1, 32: 1, 36: 0, 48: newer, 72: 0]).bytes == good.bytes, true)
        same(good.part(0, 8).bytes, Array("CORACLSF".utf8))
        func with(_ file: StoredBytes?, older old: StoredBytes?) -> String? {
            var changed: Directory = files
            (changed[name], changed[stateName(older)]) = (file, old)
            return recover(changed)
        }
        let (end, range): (Int, String) = (4128 + good.number(at: 4100), "0: the header's fields are out of range")
        var table: [(StoredBytes, String)] = [
            (good.flipped(at: 0), "0: it has no state file header"),
            (good.flipped(at: 4091), "0: the header's checksum is wrong"),
            (good.stateFile(header: [12: 3]), range), (good.stateFile(header: [52: 1 << 30]), range),
            (good.stateFile(header: [60: 1 << 30]), range),
            (good.stateFile(header: [48: 0, 52: 1 << 30]), "0: … through entry \(1 << 62), under another name"),
            (good.stateFile(header: [36: 1]), "0: it is the state file of group 1 …"),
            (good.stateFile(header: [56: 0, 60: 1 << 30]), "12288: its state is at entry \(newer), …"),
            (good.part(0, 4095), "4095: it ends inside its header"),
            (good.raw([0]), "12288: there are extra bytes after its trailer"),
            (good.patched([4100: 4 << 20]), "12288: it is truncated"),
            (good.patched([4100: 4 << 20 + 1]).part(0, 4128), "4096: a chunk has an invalid length of 4194305 bytes"),
            (good.flipped(at: end - 1), "4096: a chunk's checksum is wrong"),
            (good.flipped(at: end), "\(end): a chunk's padding is not zero"),
            (good.stateFile(chunk: [8: 3]), "8192: it contains an unexpected section 3"),
            (good.stateFile(chunk: [32: 0]), "8192: …"),
        ]
        table += [4096, 4100, 8192, 12287].map { (good.part(0, $0), "\($0): it is truncated") }
        table += [12, 16, 24].map { (good.stateFile(chunk: [$0: 2]), "4096: found misplaced chunk …") }
        table += [32, 40, 48].map { (good.stateFile(trailer: [$0: 2]), "8192: its trailer does not match its chunks") }
        for (file, text) in table {
            same(
                with(file, older: nil),
                "\(name) is damaged at offset \(text); the log starts after entry \(older), and no other state file reaches it")
        }
        for (file, text) in [
            (good.stateFile(header: [8: 2]), "has format version 2, …"),
            (good.stateFile(header: [32: 2]), "… to node 2, this is node 1"),
            (good.stateFile(header: [12: 2]), "… it is a part of a snapshot, not a state file"),
            (good.stateFile(header: [16: 2]), "… to cluster …"),
        ] { same(with(file, older: files[stateName(older)]), "\(name) \(text)") }
        same(with(nil, older: nil), "\(stateName(older)) is damaged at offset 0: … is missing: the log starts after it")
        same(with(good.flipped(at: end), older: files[stateName(older)]), nil)
        run()
        logged(
            "error: \(name) is damaged at offset \(end): …; skipped it …", "notice: state file through entry \(older), 12 KiB",
            only: "…state file…")
        try start(directory)
        save()
        did("discard state-\(newer)", only: "discard…")
        save()
        did("discard state-\(older)", only: "discard…")
        same(
            recover(directory.filter { $0.key.hasPrefix("log") }.merging([name: good]) { $1 }),
            "…, and the newest one here ends with entry \(newer)")
    }

    /// The log continues after the state file if it holds the file's last entry, and restarts there otherwise.
    func logAndFile() throws(Violation) {
        try start()
        try start(directory)
        let (index, term, log): (Int, Int, LogForger) = (save(), Int(node.raft.term.rawValue), LogForger(identity))
        var files: Directory = directory.filter { $0.key == stateName(index) }
        let (end, later): (String, String) = ("\(index)/\(term)", "\(index + 1)/\(term + 1)")
        let equal: [StoredBytes] = log.entries(1...index - 1, term: term - 1) + [log.record(.entry, index, term)]
        let longer: [StoredBytes] = equal + [log.record(.entry, index + 1, term + 1)]
        let table: [(records: [StoredBytes], voted: Int, base: String, last: String, restarts: Bool)] = [
            (equal, term, "0/0", end, false), (longer, term + 1, "0/0", later, false),
            (log.entries(1...index - 1, term: term), term, end, end, true),
            (log.entries(1...index + 1, term: term - 1), term - 1, end, end, true),
            (equal + [log.record(.base, index, term)], term, end, end, false),
            ([log.record(.base, index, term)], term, end, end, false),
            (longer + [log.record(.base, index, term)], term + 1, end, later, false),
            (longer + [log.record(.base, 1, term - 1)], term + 1, "1/\(term - 1)", later, false),
            (longer + [log.record(.restart, index, term)], term + 1, end, end, false),
        ]
        peers = [NodeID(2), NodeID(3)]
        for (records, voted, base, last, restarts) in table {
            files[logName(1)] = log.segment(1, [log.record(.incarnation, 7), log.record(.hardState, 2, voted)], records)
            same(
                recover(files) ?? position,
                "base \(base), last \(last), vote \(voted < term ? 0 : 2)/\(max(voted, term)), committed \(index), applied \(index)"
            )
            run()
            same(
                inspect().records.filter { $0.sequence > 2 && $0.kind == .restart }.map(describe),
                restarts ? ["restart i\(index) t\(term)"] : [])
        }
    }

    /// A restart keeps two state files and the time and changes since the last, reports progress, and frees flushed keys.
    func restart() throws(Violation) {
        try start()
        let (oldest, early): (Int, Directory) = (save(), directory)
        save()
        replies(["SETRANGE large 1100000 x": "1100001"])
        let (seconds, newest): (Int64, Int) = (now.wall.microseconds / 1_000_000, save())
        did("… 0+1, extend state-\(newest) 1+64, …", only: "extend state-\(newest) …")
        replies(["INCR saves": "4"])
        skip(.milliseconds(5_000))
        var files: Directory = directory
        files[stateName(oldest)] = early[stateName(oldest)]
        let blocks: Int = (files[stateName(newest)]?.bytes.count ?? 0) / 4096
        try start(files)
        same(progress.prefix(2), ["256/\(blocks)", "\(blocks)/\(blocks)"])
        same(disk.stateFiles.map(\.text), [stateName(oldest + 1), stateName(newest)])
        shows([
            "rdb_changes_since_last_save": 1, "rdb_last_save_time": seconds, "rdb_saves": 0, "state_file_bytes": blocks * 4096,
        ])
        replies(["DEBUG POPULATE 9000": "OK", "FLUSHALL": "OK"])
        same(node.leak, nil)
        append()
        same(recover(directory), nil)
        same([node.machine.keyCount(0) == 0, node.machine.hasPendingFrees], [true, false])
    }

    /// From the second death in the same entry on, the next start names the entry and its command.
    func crashLoop() throws(Violation) {
        // The clock's closure must be Sendable, but only this thread calls it.
        nonisolated(unsafe) let memory: UnsafeMutableRawPointer = .allocate(byteCount: 8192, alignment: 8)
        defer { memory.deallocate() }
        memory.initializeMemory(as: UInt8.self, repeating: 0, count: 8192)
        marker = ApplyMarker(memory: memory)
        // A script reads the clock. The second page keeps what a process that died at that moment would leave.
        options.scriptClock = {
            if memory.load(as: UInt64.self) != 0 { (memory + 4096).copyMemory(from: memory, byteCount: 4096) }
            return Instant(nanoseconds: 0)
        }
        func noteStart() -> String? { marker?.noteStart().map { "\($0.index) \($0.crashes) \($0.command ?? "none")" } }
        let eval: String = "EVAL for\ti=1,9\tdo\tredis.call('SETRANGE','n',90000,'x');redis.call('GET','n')end 0"
        let long: [String] = ["MULTI"] + Array(repeating: "SET some-long-key value", count: 120) + [eval, "EXEC"]
        for (commands, text) in [([eval], "EVAL …"), (long, "MULTI; SET …; SET …")] {
            try start()
            for command in ["SELECT 3"] + commands { call(command) }
            let (index, files): (Int, Directory) = (applied, directory)
            same(noteStart(), nil)
            for crashes in 1...3 {
                memory.copyMemory(from: memory + 4096, byteCount: 4096)
                same(noteStart(), crashes == 1 ? nil : "\(index) \(crashes) \(text) (database 3, from a client of node 1)")
                same(noteStart(), nil)
                same(memory.load(fromByteOffset: 24, as: Int.self), 0)
                try start(files)
                same([0, 8, 24].map { memory.load(fromByteOffset: $0, as: Int.self) }, [0, 0, 0])
            }
        }
    }
}
