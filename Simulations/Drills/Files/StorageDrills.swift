import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

@testable import Simulator

/// The log, state files, disk space, snapshots, and the commands that download them.
final class StorageDrills: ReplicationDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("catchUp", catchUp), exercise("compaction", compaction), exercise("fullDisks", fullDisks),
            exercise("damagedFiles", damagedFiles), exercise("logExport", logExport), exercise("rdbDownload", rdbDownload),
            exercise("snapshotFiles", snapshotFiles), exercise("failedSnapshots", failedSnapshots),
        ]
    }

    /// A follower that was down, or lost its disk, catches up at the speed of the network, with one state file at most.
    func catchUp() throws(Violation) {
        for entries in [5, 110] {
            let follower: Machine = anyFollower()
            try crash(follower)
            try fill(entries: entries)
            try wait(promptly * 5)
            wire.frames = []
            let isCompacted: Bool = leader.seen.baseIndex > follower.whiteBox.last.index
            try restart(follower)
            let (installs, fetched) = (follower.node?.stateFilesInstalled, wire.bytes(of: .stateFilePiece))
            let size: Int = leader.disk.stateFiles.compactMap { leader.disk.files[$0]?.bytes.count }.max() ?? 0
            try require(
                installs == (isCompacted ? 1 : 0) && fetched <= (isCompacted ? size + size / 8 : 0),
                "a follower fetches \(fetched) bytes for \(installs ?? 0) state files of \(size) bytes")
        }
        let (victim, before) = (anyFollower(), elections)
        world.queue.schedule(.aimedFault(.emptyDisk, machine: victim.index), at: world.time)
        try expect("the loss of a disk", within: promptly) { victim.hasLostData }
        try expect("the end of the resync", within: .milliseconds(3_000)) { !victim.hasLostData && !victim.lacksVote }
        try require(elections == before, "a resync causes an election")
    }

    /// The disk holds two state files, and no more log than they and the tail need.
    func compaction() throws(Violation) {
        let files: StateFileOptions = world.options.stateFiles
        try undisturbed { () throws(Violation) in try fill(entries: 170) }
        try settle()
        try wait(promptly * 5)
        for machine in machines {
            // An internal command can make a third file due at any time. The oldest is removed once that one is verified.
            try expect("two state files on node \(machine.id)", within: promptly * 5) { machine.disk.stateFiles.count == 2 }
            let kept: Int = Int(machine.seen.appliedIndex.rawValue - machine.seen.baseIndex.rawValue) * 4096
            let segment: Int = world.options.log.segmentBytes
            let most: Int = 2 * files.logBytesMin + files.tailBytes + 2 * segment
            let log: Int = machine.disk.files.reduce(0) { $0 + ($1.key.text.hasPrefix("log-") ? $1.value.bytes.count : 0) }
            let spares: Int = world.options.log.spareSegments + world.options.log.recycledSegmentsMax + 2
            try require(
                kept <= most && kept >= files.tailBytes && log <= kept + spares * segment,
                "node \(machine.id) keeps \(kept) bytes of entries in a log of \(log) bytes")
        }
    }

    /// Writes that add data are refused only while no quorum has its disk reserve. A leader without space steps aside.
    func fullDisks() throws(Violation) {
        var order: [Machine] = machines
        random.permute(&order)
        for (count, machine) in order.prefix(machines.count / 2 + 1).enumerated() {
            machine.disk.capacity = machine.disk.usedBytes + (900 << 10)
            try wait(keepaliveInterval * 3)
            try require(machine.warningCount > 0, "node \(machine.id) does not warn of its full disk")
            if count < machines.count / 2 { for writer in machines { try write(at: writer) } }
        }
        for machine in machines {
            for command in ["SET key0 x", "KV.ONCE id SET key0 x"] { try ask(machine, command, fails: "DISKFULL") }
            try ask(machine, "DEL none", gives: .integer(0))
            try ask(machine, "LMOVE none other LEFT LEFT", gives: .null)
            try read(at: machine)
            // Without a log cache, the next node would first get these entries from the leader's disk, one by one.
            try settle()
        }
        for machine in machines { machine.disk.capacity = machine.disk.usedBytes + (2 << 20) }
        try wait(keepaliveInterval * 3)
        for machine in machines { try write(at: machine) }
        for machine in machines { machine.disk.capacity = .max }
        let (full, writer) = (leader, anyFollower())
        full.disk.capacity = 0
        for _ in 0..<90 { try write(at: writer, bytes: 3_500, within: .milliseconds(2_000)) }
        try expect("another leader", within: .milliseconds(2_000)) { leader !== full }
        full.disk.capacity = .max
        try settle(after: .milliseconds(2_000))
    }

    /// A leader whose state file or log can't be read still brings a follower up to date, and replaces what is damaged.
    func damagedFiles() throws(Violation) {
        let (source, follower) = (leader, anyFollower())
        try crash(follower)
        let isLog: Bool = raft.cacheBytesMax == 1 && random.chance(2, in: 3)
        try fill(entries: isLog ? 20 : 110)
        let filledAt: Instant = world.time
        if !isLog {
            // Otherwise the next internal command could make a new state file due, which the follower would fetch instead.
            while try ask(source, "SAVE", within: promptly * 5) != .ok {
                try require(world.time - filledAt < promptly * 5, "SAVE keeps failing")
            }
            try write(at: source)
        }
        try wait(promptly * 5)
        let name: FileName? = isLog ? nil : source.disk.stateFiles.last
        if isLog {
            source.disk.speed.failedReadsOneIn = 1
        } else if let name {
            source.disk.files[name]?.flip(bit: (StateFileFormat.headerBytes + 100) * 8)
            source.hasCorruptStateFile = true
        }
        let warnings: Int = source.warningCount
        try simulation.nodeDriver.start(follower)
        try expect("a report of the damage", within: nodeOptions.dialRetryMax + promptly * 5) { source.warningCount > warnings }
        source.disk.speed.failedReadsOneIn = 0
        try settle(after: world.options.stateFiles.retryDelay * 3)
        try wait(world.options.stateFiles.retryDelay)
        try require(name.flatMap { source.disk.files[$0] } == nil, "a damaged state file stays on the disk")
        try crash(source)
        try elect()
        try restart(source)
        try requireChecksum(source.identity, source.identity.encode()) { try NodeIdentity.decode($0) }
        let members: MemberList = MemberList(machines.map(\.id))
        try requireChecksum(members, members.encode()) { try MemberList.decode($0) }
    }

    /// The files that `kvd` reads before a node starts give back their content, and nothing once a bit is flipped.
    private func requireChecksum<Content: Equatable>(_ content: Content, _ bytes: [UInt8], _ decode: (ByteView) throws -> Content)
        throws(Violation)
    {
        var damaged: [UInt8] = bytes
        damaged[random.index(below: bytes.count)] ^= 1
        let found: [Content?] = [bytes, damaged, bytes.dropLast()].map { $0.withView { try? decode($0) } }
        try require(found == [content, nil, nil], "the file of \(content) is read as \(found)")
    }

    // MARK: the log

    /// KV.SNAPSHOT LOG returns the committed entries, from the cache or the disk.
    func logExport() throws(Violation) {
        try fill(entries: random.choice(of: [20, 80]))
        try settle()
        try wait(promptly * 5)
        let machine: Machine = random.choice(of: machines)
        let (first, last) = (machine.seen.baseIndex.rawValue + 1, machine.seen.commitIndex.rawValue)
        let head: [Reply] = [first, last, last, UInt64(leader.id.rawValue)].map { .integer(Int64($0)) }
        for index in [first - 1, last + 1] { try ask(machine, "KV.SNAPSHOT LOG \(index)", gives: .array(head + [.bulk([])])) }
        try ask(machine, "KV.SNAPSHOT LOG -1", fails: "ERR")
        for start in [first, random.number(in: first...last), last] {
            var next: LogIndex = LogIndex(start)
            while next.rawValue <= last {
                guard case .array(let parts) = try ask(machine, "KV.SNAPSHOT LOG \(next)"), parts.dropLast() == head,
                    case .bulk(let bytes) = parts[4], let entries = bytes.withView({ EntryRecords.decode($0, first: next) }),
                    let end = entries.last, entries.allSatisfy({ wire.entries[$0.index] == $0 })
                else { return try require(false, "KV.SNAPSHOT LOG \(next) does not return the committed entries") }
                next = end.index.next
            }
        }
    }

    /// SYNC sends the data as of its arrival, and closes the connection.
    func rdbDownload() throws(Violation) {
        for _ in 0..<8 { try write(at: leader, bytes: random.choice(of: [10, 20_000]), within: promptly * 2) }
        try settle()
        let machine: Machine = random.choice(of: machines)
        for keepsKeys in [true, false] {
            let client: Client = try connect(to: machine)
            send(["SYNC", "REPLCONF capa eof rdb-only 1" + (keepsKeys ? "" : " rdb-filter-only functions")], by: client)
            let (refusal, accepted) = (try reply(to: client, "SYNC"), try reply(to: client, "REPLCONF"))
            try require(refusal.isError && accepted == .ok, "SYNC needs REPLCONF")
            guard let link = client.link else { return try require(false, "a refused SYNC closes the connection") }
            (link.pipes[1].isHeld, link.hasQuit) = (true, true)
            send(["SYNC"], by: client)
            try expect("the end of the RDB file", within: promptly) { link.pipes[1].endsAt != nil }
            var bytes: [UInt8] = []
            while let chunk = link.pipes[1].take() { bytes += chunk }
            try require(bytes.starts(with: Array("$EOF:".utf8) + bytes.suffix(40) + [13, 10]), "an RDB file lacks its marks")
            let keys: [String: String]? = Array(bytes.dropFirst(47).dropLast(40)).withView { try? Self.strings(inRDB: $0) }
            try require(keys == (keepsKeys ? data : [:]), "an RDB file does not hold the data")
        }
    }

    private static func strings(inRDB file: ByteView) throws -> [String: String] {
        var (reader, strings): (RDBFileReader, [String: String]) = (try RDBFileReader(file), [:])
        while true {
            switch try reader.next() {
            case .key(let key):
                let value: RDBReader = RDBReader(key.value)
                strings[key.name.text] = try withExtendedLifetime(value) { try value.string().text }
            case .end: return strings
            default: break
            }
        }
    }

    // MARK: snapshots

    private func take(at machine: Machine, _ options: String = "") throws(Violation) -> SnapshotID {
        let reply: Reply = try ask(machine, "KV.SNAPSHOT TAKE \(options)")
        try require(reply.wholeNumber != nil, "KV.SNAPSHOT TAKE is answered with \(reply)")
        return SnapshotID(UInt64(reply.wholeNumber ?? 0))
    }

    private func conclude(_ id: SnapshotID, as outcome: SnapshotOutcome, within span: Nanoseconds) throws(Violation) {
        try expect("snapshot \(id) to be \(outcome)", within: span) { simulation.checkers.snapshots.cuts.outcomes[id] == outcome }
        try wait(promptly)
    }

    private func requireStatus(_ id: SnapshotID, at machine: Machine, _ expected: [String: Reply]) throws(Violation) {
        let reply: Reply = try ask(machine, "KV.SNAPSHOT STATUS \(id)")
        guard case .array(let fields) = reply else { return try require(false, "KV.SNAPSHOT STATUS gives \(reply)") }
        for (name, value) in expected.sorted(by: { $0.key < $1.key }) {
            var found: Reply? = stride(from: 1, to: fields.count, by: 2).first { fields[$0 - 1] == .text(name) }.map {
                fields[$0]
            }
            if case .array(let list) = found { found = .integer(Int64(list.count)) }
            try require(found == value, "at node \(machine.id), \(name) is not \(value) in \(reply)")
        }
    }

    /// Snapshots complete without a timeout. Their files are listed, served as stored, kept across restarts, and deleted.
    func snapshotFiles() throws(Violation) {
        let initiator: Machine = anyFollower()
        var ids: [SnapshotID] = []
        try undisturbed { () throws(Violation) in
            for _ in 0..<random.choice(of: [1, SnapshotFile.keptMax + 1]) {
                ids.append(try take(at: initiator))
                try write(at: leader)
                try conclude(ids[ids.count - 1], as: .complete, within: promptly * 3)
            }
        }
        if random.chance(1, in: 2) {
            try crash(initiator)
            try wait(promptly)
            try restart(initiator)
        }
        let id: SnapshotID = ids[ids.count - 1]
        let count: Int64 = Int64(machines.count)
        try requireStatus(
            id, at: initiator,
            ["parts": .integer(count), "missing": .integer(0), "channels": .integer(count * (count - 1)), "strict": .integer(1)])
        for machine in machines {
            let stored: [SnapshotID] = ids.filter { machine.disk.files[SnapshotFile.part($0).name] != nil }
            try require(stored == ids.suffix(SnapshotFile.keptMax), "node \(machine.id) keeps the parts \(stored) of \(ids)")
            for (word, file) in [("PART", SnapshotFile.part(id)), ("MANIFEST", .manifest(id))] {
                let bytes: [UInt8] = machine.disk.files[file.name]?.bytes ?? []
                try require(bytes.isEmpty == (word == "MANIFEST" && machine !== initiator), "node \(machine.id): \(file.name)")
                try requireStatus(
                    id, at: machine,
                    [
                        "\(word.lowercased())-bytes": .integer(Int64(bytes.count)), "state": .text("complete"),
                        "initiator": .integer(Int64(initiator.id.rawValue)), "part": .text("stored"),
                    ])
                let fetch: String = "KV.SNAPSHOT FETCH \(id) \(word)"
                for offset in stride(from: 0, to: bytes.count, by: 4096) {
                    let chunk: Reply = .bulk(Array(bytes[offset...].prefix(8192)))
                    try ask(machine, "\(fetch) \(offset) 8192", gives: .array([.integer(Int64(bytes.count)), chunk]))
                }
                for range in ["\(bytes.count) 4096", "1 4096", "0 1", "0 0"] {
                    try ask(machine, "\(fetch) \(range)", fails: "ERR")
                }
            }
            try ask(machine, "KV.SNAPSHOT REMOVE \(id)", gives: .ok)
            try ask(machine, "KV.SNAPSHOT STATUS \(id)", fails: "ERR no such snapshot")
            try expect("the removal of a part", within: promptly) { machine.disk.files[SnapshotFile.part(id).name] == nil }
        }
    }

    /// A silent node makes a snapshot partial or aborted at its timeout, and holds replies only for a while.
    func failedSnapshots() throws(Violation) {
        let (initiator, silent) = (leader, anyFollower())
        for (options, outcome) in [("CAUSAL", SnapshotOutcome.partial), ("WHOLE", .aborted), ("ABORT", .aborted)] {
            silent.pausedUntil = world.time + .milliseconds(150)
            let start: Instant = world.time
            let id: SnapshotID = try take(at: initiator, "TIMEOUT 100 CAUSAL " + (options == "WHOLE" ? options : ""))
            if options != "WHOLE" {
                try write(at: initiator, within: .milliseconds(20) + promptly)
                try requireStatus(id, at: initiator, ["state": .text("open")])
                try ask(initiator, "KV.SNAPSHOT REMOVE \(id)", fails: "ERR")
            }
            if options == "ABORT" {
                try ask(initiator, "KV.SNAPSHOT ABORT \(id)", gives: .ok)
            } else {
                try conclude(id, as: outcome, within: .milliseconds(100) + promptly)
            }
            try require(options == "ABORT" || world.time - start >= .milliseconds(50), "a snapshot ends before its timeout")
            try requireStatus(id, at: initiator, ["state": .text("\(outcome)")])
            try settle(after: .milliseconds(150))
            try expect("all nodes to end the snapshot", within: .milliseconds(150)) {
                machines.allSatisfy { $0.node?.openSnapshots.isEmpty == true && $0.pausedUntil < world.time && !$0.disk.isBusy }
            }
            let parts: Int = machines.count { $0.disk.files[SnapshotFile.part(id).name] != nil }
            try require(
                outcome == .aborted ? parts == 0 : parts >= machines.count - 1, "a \(outcome) snapshot has \(parts) parts")
        }
        silent.pausedUntil = world.time + .milliseconds(240)
        _ = try ask(initiator, "KV.SNAPSHOT TAKE TIMEOUT 1000", within: nodeOptions.snapshots.holdMax + promptly)
        try wait(keepaliveInterval)
    }
}
