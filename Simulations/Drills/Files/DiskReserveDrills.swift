import Base
import Consensus
import Database
import Node
import Storage

@testable import Simulator

/// What a node does as its disk fills up.
final class DiskReserveDrills: SteppedDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("reserve", reserve), exercise("logShare", logShare), exercise("stall", stall),
            exercise("reclaiming", reclaiming), exercise("snapshotParts", snapshotParts),
        ]
    }

    private let second: Nanoseconds = .milliseconds(1_000)
    private var state: Int { node.machine.usedMemory }

    /// The reserve of an idle node: 1 MiB, the state files that it lacks of three, and a segment.
    private var needed: Int { 1 << 20 + state * (3 - disk.stateFiles.count) + min(state, options.log.segmentBytes) }

    private func measure(_ sizes: Int...) {
        for free in sizes { run(.diskSpace(free: UInt64(free), fileSystem: 1)) }
    }

    /// Growing writes are refused one byte below the reserve, and resume at a quarter above it.
    func reserve() throws(Violation) {
        options.log.segmentBytes = 1 << 20
        try start()
        for size in [10, 1_100_000, 0] {
            call("SETRANGE k \(size) x")
            measure(1 << 30)
            append(blocks: 3)
            measure(1 << 30)
            same(metric("disk_reserve_bytes"), needed + 4 * 3 * 4096)
            save()
        }
        forget()
        holds = "…state…"
        let reserve: Int = needed
        measure(1 << 30, reserve)
        logged()
        measure(reserve - 1)
        let shortage: String = "node 1 has \(reserve >> 20) MiB of disk free and needs a reserve of \(reserve >> 20 + 1) MiB"
        let usage: String = "MiB for its log, 2 MiB for state files and 0 MiB for snapshot parts"
        logged(
            "warning: the disk is nearly full: \(reserve >> 20) MiB are free, the reserve is \(reserve >> 20 + 1) MiB, and node 1 uses 2 \(usage). Free space, or delete data",
            "warning: writes that may grow the data are refused: \(shortage)", only: "warning…")
        measure(reserve + reserve / 4 - 1, reserve)
        replies(["SET a b": "-DISKFULL \(shortage); node 1 uses 3 \(usage). The command was not executed…"])
        logged(only: "notice…")
        measure(reserve + reserve / 4)
        logged("notice: the disk has enough free space again: …", "notice: all writes are accepted again: …")
        measure(0)
        replies([
            "KV.ONCE a DEL none": "0", "KV.ONCE b INCR n": "-DISKFULL …", "KV.ONCE c NOSUCH": "-ERR …", "RPOPLPUSH a b": "null",
            "GET a": "null",
            "EVAL redis.call('SET','a','b') 0": "-DISKFULL …", "EVAL_RO return(1) 0": "1",
        ])
    }

    /// On a low disk the log leaves the space for state files, unless none fits anyway. It always gets a small last segment.
    func logShare() throws(Violation) {
        for (states, more, creates) in [(3, 65536, 2), (3, 65535, 1), (3, 32767, 0), (1, 0, 0), (1, -1, 2)] {
            (holds, options.log.spareSegments) = ("…state…", 2)
            try start()
            call("SETRANGE k 100000 x")
            measure(states * state + more)
            append(blocks: 7)
            same(takeOperations("create…").count, creates)
        }
        (options.log.segmentBytes, options.log.spareSegments) = (65 * 4096, 1)
        try start()
        measure(0)
        append(blocks: 64)
        did("create log-3 64", only: "create…")
        // Only a compaction may use the last spare.
        submit(["DEL", "k"], client: 2)
        did("", only: "write…")
        release()
        pass(second * 3)
        same(take(client: 2)?.plain, "0")
    }

    /// Without a segment a node retries each second, refuses writes, refuses reads after 5 s, and resumes as soon as it has space.
    func stall() throws(Violation) {
        refuses = "create…"
        same(recover([:]), nil)
        run()
        same(exitCode, 74)
        logged("error: no space left: EIO; the node stops …", only: "error…")
        refuses = ""
        try start()
        for isLong in [false, true] {
            measure(1 << 30)
            (refuses, disk.capacity) = ("create…", 0)
            append(blocks: 7)
            did("create log-…", only: "create…")
            logged("warning: the disk is nearly full: …", "warning: writes that may grow …", only: "warning…")
            submit(["DEL", "k"], client: 2)
            skip(second, less: 1)
            did("")
            pass(Nanoseconds(1))
            same(takeOperations("create…").count, 2)
            replies(["DEL k": "-DISKFULL node 1 has …"])
            pass(second * 5)
            same(takeOperations("extend … 0+1").count, 5)
            logged("warning: writes are refused: node 1 …", "error: no space left for the next log segment: …", only: "…node…")
            same(node.isRefusingCommands, false)
            if isLong {
                skip(Nanoseconds(1))
                return replies(["GET k": "-DISKFULL this node…"])
            }
            (refuses, disk.capacity) = ("", .max)
            measure(0, 0)
            let enough: Int = metric("disk_reserve_bytes") + 32768
            measure(enough)
            did("")
            measure(enough + 1)
            same(take(client: 2)?.plain, "0")
            measure(1 << 30, 1 << 30)
            replies(["SET a b": "OK"])
            pass(second * 3)
            append(blocks: 7)
            forget()
        }
    }

    /// A low disk gets a new state file every few seconds and keeps no tail. If a file does not fit, the older one goes first.
    func reclaiming() throws(Violation) {
        options.stateFiles.tailBytes = 1 << 20
        try start()
        skip(second * 3)
        let first: Int = applied
        measure(1 << 19)
        pass(.milliseconds(2_999))
        did("publish state-\(first)", only: "publish…")
        same(applied, first)
        pass(second)
        same(applied, first + 1)
        pass(second * 3)
        did("publish state-\(first + 1)", only: "publish…")
        shows(["log_first_index": first + 1])
        for (step, files, base) in [("read…", [first, first + 1], first), ("extend…", [first + 1], first + 1)] {
            refuses = step
            append()
            replies(["SAVE": "-ERR …"])
            forget()
            pass(second * 4)
            same(takeOperations("extend … 0+1").count, 2 - files.count)
            same(disk.stateFiles.map(\.text), files.map(stateName))
            shows(["log_first_index": base + 1])
        }
    }

    /// Stored snapshot parts are dropped, oldest first, to keep a quarter more than the reserve free.
    func snapshotParts() throws(Violation) {
        try start()
        let ids: [String] = (0..<2).map { _ in
            defer { pass(promptly * 3) }
            return call("KV.SNAPSHOT TAKE").plain
        }
        for id in ids {
            forget()
            measure(1 << 30, 1 << 30, needed + needed / 4)
            logged()
            let size: Int = Fields(call("KV.SNAPSHOT STATUS \(id)")).number("part-bytes")
            measure(needed + needed / 4 - 1)
            logged("notice: snapshot \(id): dropped this node's part of \(size / 1024) KiB to keep the disk reserve free")
        }
    }
}
