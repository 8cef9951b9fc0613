import Base
import Consensus
import Database
import RESP

/// Disks that fill. A node keeps back what its next state file takes: with that the log becomes short again, whatever else happens. Once a quorum can't
/// keep that back, writes that may make the data grow are refused; reads, removals, expiry and the log's own work go on. All of it ends by itself
/// when there is room.
extension Node {
    /// How often a node that is short of room looks for some.
    private static let roomInterval = Nanoseconds.milliseconds(1_000)
    /// Bytes that are kept back at least.
    private static let roomMin: UInt64 = 1 << 20
    /// Bytes that may wait for a place in the log; a node that has more ends.
    private static let waitingBytesMax = 256 << 20

    /// The driver says how much room the disk has, several times a second.
    func noteRoom(free: UInt64, fileSystem: UInt64) {
        (room.free, room.fileSystem) = (free + UInt64(archive.space.measured()), fileSystem)
        let state = group.machine.usedMemory
        // What comes until the next look takes room in the log, and in the state file.
        let growth = log.writtenBytes - writtenAtLook
        writtenAtLook = log.writtenBytes
        room.needed = Node.roomMin + UInt64(roomForState + min(state, options.log.segmentBytes) + 4 * growth)
        if lacksSegment && free > room.needed + UInt64(options.log.segmentBytes) { lookForRoomAt = now.instant }
        keepReserveFromSnapshots()
        judgeRoom()
    }

    /// The free space that snapshot parts never take: the reserve with the margin at which writes resume, and the log's next segment if the
    /// log needs one. So parts are dropped before a write is refused.
    var spaceDeniedToSnapshots: UInt64 {
        let reserve = keptBack(on: room)
        return reserve + reserve / 4 + UInt64(log.isSpareReady ? 0 : options.log.segmentBytes)
    }

    /// What this node's files take.
    var diskUsageInWords: String {
        let stateFiles = group.files.files.reduce(group.files.writing?.writer.byteCount ?? 0) { $0 + $1.byteCount }
        let parts = partJobs.reduce(archive.partBytes) { $0 + $1.writer.byteCount }
        return "node \(id) uses \(log.diskBytes >> 20) MiB for its log, \(stateFiles >> 20) MiB for state files and "
            + "\(parts >> 20) MiB for snapshot parts"
    }

    /// What state files will take: two are kept beside the one that is written, and without them the log does not become shorter.
    private var roomForState: Int {
        let state = group.machine.usedMemory
        let missing = state * (3 - min(group.files.files.count, 2))
        return max(state, missing - (group.files.writing?.writer.byteCount ?? 0))
    }

    /// A new part of the log could not be made; false when something else was refused.
    func segmentRefused(_ number: UInt64, _ reason: String) -> Bool {
        guard log.segmentRefused(number) else { return false }
        if !isIncarnationDurable { endWithoutRoom(reason) }
        // Where dropping snapshot parts may help, the log tries once more before the node counts as short of space.
        let partBytes = archive.partBytes
        keepReserveFromSnapshots()
        if archive.partBytes == partBytes { lacksSegment = true }
        lookForRoomAt = now.instant + Node.roomInterval
        judgeRoom()
        return true
    }

    private func endWithoutRoom(_ reason: String) {
        log(
            .error,
            "no space left: \(reason); the node stops so that nothing acknowledged is lost; free space and start it again")
        effects.exit = Node.diskFailed
    }

    /// Exit code of a node that can't go on for its disk (EX_IOERR of sysexits.h).
    package static let diskFailed: Int32 = 74

    /// What has to be done now and then while there is too little room.
    func lookAfterRoom() {
        guard let due = lookForRoomAt, due <= now.instant else { return }
        lookForRoomAt = room.standing == .enough && refusedForRoom == .nothing ? nil : now.instant + Node.roomInterval
        log.askForSegments()
        if log.isSpareReady { lacksSegment = false }
        if log.pendingBytes > Node.waitingBytesMax {
            return endWithoutRoom("\(log.pendingBytes) bytes wait for a place in the log")
        }
        judgeRoom()
        if room.standing == .enough { return }
        // A state file of what is left is the way to get room back.
        group.makeRoomForFile()
        if room.standing == .none {
            group.getRoomAtOnce()
            if !hasSaidWithoutPlace {
                hasSaidWithoutPlace = true
                log(
                    .error,
                    "no space left for the next part of the log: the node stands still until there is some. Free space, or delete data"
                )
            }
        }
        if group.files.writing == nil, now.instant >= group.files.retryAt,
            now.instant - savedForRoomAt > Nanoseconds(options.stateFiles.retryDelay.rawValue / 5)
        {
            savedForRoomAt = now.instant
            group.files.isWanted = true
            // Both files are to be of what there is now, and each ends with an entry of its own.
            group.wantsEntry = group.machine.appliedIndex <= group.files.newest?.index ?? .zero
        }
        group.refuseOverdueReads()
        if room.standing == .none, group.raft.role == .leader, peers.contains(where: { hasRoom($0, .short) }) {
            _ = group.raft.transferLeadership(to: nil, now: now)
        }
    }

    /// What all nodes that share a disk keep back on it.
    func keptBack(on disk: DiskRoom) -> UInt64 {
        ([room] + peers.map(\.room)).reduce(0) { $0 + ($1.fileSystem == disk.fileSystem ? $1.needed : 0) }
    }

    /// Works out how this node stands, and what the cluster can take.
    func judgeRoom() {
        let before = room.standing
        let shared = keptBack(on: room)
        if log.isWithoutPlace {
            room.standing = .none
            withoutPlaceSince = withoutPlaceSince ?? now.instant
        } else {
            withoutPlaceSince = nil
            // What was short has to have some more before it counts as enough.
            let wanted = before == .enough ? shared : shared + shared / 4
            room.standing = room.fileSystem != 0 && room.free < wanted || lacksSegment ? .short : .enough
        }
        log.keepsFewSpares = room.standing != .enough
        // What allowed writes would take from the next state file, the log does not get: it waits, and is short again when that is written.
        let left = Int(clamping: room.free)
        let nextFile = group.machine.usedMemory - (group.files.writing?.writer.byteCount ?? 0)
        // Where not even that fits, the log may as well have what there is: somebody deletes data.
        let spared = left >= nextFile ? max(0, left - roomForState) : left
        log.segmentsAllowed = room.standing == .enough || room.fileSystem == 0 ? nil : spared / options.log.segmentBytes
        if room.standing != before {
            lookForRoomAt = lookForRoomAt ?? now.instant
            isTurnWanted = true
            let figures = "\(room.free >> 20) MiB are free, the reserve is \((shared >> 20) + 1) MiB, and \(diskUsageInWords)"
            if room.standing == .enough {
                hasSaidWithoutPlace = false
                log(.notice, "the disk has room again: \(figures)")
            } else if before == .enough {
                log(.warning, "the disk is nearly full: \(figures). Free space, or delete data")
            }
        }
        judgeCluster()
    }

    /// Works out what clients may do. A minority that is short does not keep the others from going on.
    func judgeCluster() {
        let worst = peers.reduce(room.standing) { openLink(to: $1.id) == nil ? $0 : max($0, $1.room.standing) }
        var refused = RoomRefusal.nothing
        if worst != .enough, !isQuorum(standing: .enough) { refused = .growth }
        if worst == .none, !isQuorum(standing: .short) { refused = .writes }
        if refused != refusedForRoom {
            refusedForRoom = refused
            lookForRoomAt = lookForRoomAt ?? now.instant
            switch refused {
            case .nothing: log(.notice, "all writes are taken again: \(roomInWords)")
            case .growth: log(.warning, "writes that may make the data grow are refused: \(roomInWords)")
            case .writes: log(.warning, "writes are refused: \(roomInWords)")
            }
        }
    }

    private func isQuorum(standing: DiskRoom.Standing) -> Bool {
        group.raft.configuration.isQuorum { member in
            member == id ? room.standing <= standing : peerPosition(member).map { hasRoom(peers[$0], standing) } ?? false
        }
    }

    private func hasRoom(_ peer: PeerState, _ standing: DiskRoom.Standing) -> Bool {
        openLink(to: peer.id) != nil && peer.room.standing <= standing
    }

    /// Which nodes are short of how much.
    private var roomInWords: String {
        var short = peers.filter { openLink(to: $0.id) != nil && $0.room.standing != .enough }.map { ($0.id, $0.room) }
        if room.standing != .enough { short.append((id, room)) }
        if short.isEmpty { return "the disks have room" }
        return short.ordered { $0.0 < $1.0 }.map { node, room in
            "node \(node) has \(room.free >> 20) MiB of disk free and needs a reserve of \((keptBack(on: room) >> 20) + 1) MiB"
        }.joined(separator: ", ")
    }

    /// Whether the log has had no place for so long that clients had better ask another node.
    var isStuckWithoutRoom: Bool { withoutPlaceSince.map { now.instant - $0 > options.noLeaderGrace } ?? false }

    /// What they are told.
    static let stuckError: StaticString =
        "DISKFULL this node's disk is full, and its log can't go on; the command was not executed. Free space there; other nodes may serve"

    // MARK: at the door

    /// Why the command in `arguments` is not taken while disks are full; nil when it is.
    func objectionForRoom(_ command: Command) -> String? {
        guard refusedForRoom != .nothing, command.scope(of: arguments) == .write else { return nil }
        if refusedForRoom == .growth && !mayGrow(command) { return nil }
        return roomError
    }

    var roomError: String {
        "DISKFULL \(roomInWords); \(diskUsageInWords). The command was not executed. Delete data or free disk space, and writes resume"
    }

    /// Whether the command in `arguments` may make the data grow.
    func mayGrow(_ command: Command) -> Bool {
        var (command, words) = (command, arguments)
        if command.fullName == "kv.once" {
            readArguments.take(arguments.views, from: 2, count: arguments.count - 2)
            guard case .command(let inner) = table.resolve(readArguments) else { return false }
            (command, words) = (inner, readArguments)
        }
        // Workers that drain a queue make room.
        if command.movesElement { return false }
        return command.flags.contains(.denyOOM)
            || command.categories.contains(.scripting) && group.machine.scriptMayGrow(command, words)
    }
}
