import Base
import Consensus

/// Reads the log at startup. It scans the segment files, verifies and delivers every frame in order, and classifies the first bad
/// frame (docs/internals/log-format.md):
///
/// - Frames are written one at a time, each durable before the next begins. So only the last one can be torn.
/// - A bad frame is therefore a **torn tail**, and is cut off, exactly if there is no trace of a later frame: no valid frame
///   header after it in its segment, and no later segment in use. Otherwise it is **corruption**, and recovery fails.
struct LogRecovery {
    /// A segment file as `readSegmentHeaders` found it.
    struct File {
        var number: UInt64
        var name: FileName
        var size: Int
        /// Its header, when it is in use.
        var header: SegmentHeader?
        /// The header from its previous use, if it was recycled and is not in use yet.
        var oldHeader: SegmentHeader?
        /// Why it is not in use.
        var reason = ""
    }

    let source: any RecoverySource
    let log: WriteAheadLog
    var report = RecoveryReport()
    private let buffer = ByteBuffer(capacity: 2 << 20, alignment: LogFormat.blockBytes)
    /// The segment files that are in use, ascending by number. `unused` holds the others.
    private var used: [File] = []
    private var unused: [File] = []
    /// The temporary files of segments whose creation never finished.
    private var leftovers: [FileName] = []
    private var bytesTotal = 0
    /// The largest sequence number that a `trimmed` record names: frames before it may be gone.
    private var trimmedBefore: UInt64 = 1
    /// The newest frame, or the header of a segment that has none yet.
    private var lastWrite: (file: FileName, offset: Int, byteCount: Int)?

    init(source: any RecoverySource, log: WriteAheadLog) {
        self.source = source
        self.log = log
    }

    mutating func run<Visitor: RecoveryVisitor>(_ visitor: inout Visitor) throws(StorageError) {
        try readSegmentHeaders()
        for file in unused { try requireNoFrames(in: file, visitor: &visitor) }
        try replay(&visitor)
        try requireLogStart()
        try repeatLastWrite()
        try prepareForAppending()
        visitor.progress(bytesDone: report.bytes, bytesTotal: report.bytes)
    }

    // MARK: Segment headers

    /// Lists the segment files and reads their headers.
    private mutating func readSegmentHeaders() throws(StorageError) {
        var files: [File] = []
        for name in try source.list() {
            if let number = LogFormat.segmentNumber(of: name) {
                files.append(File(number: number, name: name, size: try source.size(of: name)))
            } else if LogFormat.isUnfinished(name) {
                markCoverage("crashWhileCreating")
                leftovers.append(name)
            }
        }
        files = files.ordered { $0.number < $1.number }
        leftovers = leftovers.ordered { $0.text < $1.text }
        for var file in files {
            bytesTotal += file.size
            try classify(&file)
            if file.header != nil { used.append(file) } else { unused.append(file) }
        }
        try requireRecycledFilesAreOld()
        log.nextSegment = (files.last?.number ?? 0) + 1
    }

    /// Only segments from before the start of the log are recycled. A file whose old number is not that low was renamed by hand,
    /// and ignoring it could lose its frames.
    private func requireRecycledFilesAreOld() throws(StorageError) {
        for file in unused {
            guard let old = file.oldHeader else { continue }
            if let first = used.first, old.number < first.number { continue }
            throw .damaged(
                file: file.name.text, offset: 0, reason: "it is segment \(old.number) of this log under another name")
        }
    }

    private func classify(_ file: inout File) throws(StorageError) {
        let name = file.name.text
        let reader = SegmentReader(source, name: file.name, size: file.size, buffer: buffer)
        switch SegmentHeader.decode(try reader.peek(min(LogFormat.blockBytes, file.size)) ?? .empty) {
        case .none(let reason): file.reason = reason
        case .unsupportedVersion(let version): throw .unsupportedVersion(file: name, version: version)
        case .good(let header):
            try log.identity.requireEqual(to: header.identity, in: name)
            if header.firstSequence == 0 || header.firstSequence > LogFormat.numberMax {
                throw .damaged(file: name, offset: 0, reason: "its header says that it begins with frame \(header.firstSequence)")
            }
            if header.number > file.number {
                throw .damaged(file: name, offset: 0, reason: "its header says that it is segment \(header.number)")
            }
            if header.byteCount != file.size {
                throw .damaged(
                    file: name, offset: max(0, min(header.byteCount, file.size)),
                    reason: "it has \(file.size) bytes instead of \(header.byteCount)")
            }
            if header.number < file.number {
                file.oldHeader = header
                file.reason = "the file is recycled and not in use yet"
            } else {
                file.header = header
            }
        }
    }

    /// A file without a valid header for its number is unused, unless it contains a frame with that number. A header is durable
    /// before any frame is written, so such a frame means that the header is corrupt.
    private mutating func requireNoFrames<Visitor: RecoveryVisitor>(
        in file: File, visitor: inout Visitor
    ) throws(StorageError) {
        let reader = SegmentReader(source, name: file.name, size: file.size, buffer: buffer)
        if let found = try reader.findFrame(segment: file.number, secret: log.secret) {
            throw .damaged(
                file: file.name.text, offset: 0,
                reason: "\(file.reason), but frame \(found.header.sequence) is at offset \(found.offset)")
        }
        report.bytes += reader.bytesRead
        visitor.progress(bytesDone: report.bytes, bytesTotal: bytesTotal)
    }

    // MARK: Replay

    private mutating func replay<Visitor: RecoveryVisitor>(_ visitor: inout Visitor) throws(StorageError) {
        guard let first = used.first?.header else { return }
        log.nextSequence = first.firstSequence
        for (position, file) in used.enumerated() {
            guard let header = file.header else { unreachable("a segment in use has a header") }
            if header.firstSequence < log.nextSequence {
                throw .damaged(
                    file: file.name.text, offset: 0,
                    reason: "it begins with frame \(header.firstSequence), which was read before")
            }
            if header.firstSequence > log.nextSequence {
                throw .damaged(
                    file: used[position - 1].name.text, offset: log.position,
                    reason: "frame \(log.nextSequence) is missing or damaged, "
                        + "and \(file.name) continues with frame \(header.firstSequence)")
            }
            log.segments.append(
                LogSegment(number: file.number, byteCount: file.size, firstSequence: header.firstSequence))
            try replay(file, isLast: position == used.count - 1, visitor: &visitor)
        }
        report.segments = used.count
    }

    /// Delivers the frames of one segment, and leaves `log.position` after the last complete one.
    private mutating func replay<Visitor: RecoveryVisitor>(
        _ file: File, isLast: Bool, visitor: inout Visitor
    ) throws(StorageError) {
        let reader = SegmentReader(source, name: file.name, size: file.size, buffer: buffer)
        guard try reader.peek(LogFormat.blockBytes) != nil else { return }
        reader.skip(LogFormat.blockBytes)
        lastWrite = (file.name, 0, LogFormat.blockBytes)
        var torn: RecoveryReport.TornTail?
        var reportedBytes = 0
        while let block = try reader.peek(LogFormat.frameHeaderBytes),
            let header = FrameHeader.decode(block, secret: log.secret),
            header.belongs(to: file.number, offset: reader.offset), header.sequence == log.nextSequence
        {
            var fault: (reason: String, offset: Int)? = ("it extends past the end of the file", 0)
            if let frame = try reader.peek(header.totalBytes) {
                fault = header.firstDamage(in: frame, secret: log.secret)
                if fault == nil { try deliver(header, frame, file: file.name, at: reader.offset, visitor: &visitor) }
            }
            if let fault {
                torn = RecoveryReport.TornTail(
                    file: file.name.text, offset: reader.offset, sequence: header.sequence, byteCount: header.totalBytes,
                    reason: fault.reason)
                break
            }
            lastWrite = (file.name, reader.offset, header.totalBytes)
            reader.skip(header.totalBytes)
            if reader.bytesRead - reportedBytes >= 1 << 20 {
                reportedBytes = reader.bytesRead
                visitor.progress(bytesDone: report.bytes + reportedBytes, bytesTotal: bytesTotal)
            }
        }
        log.position = reader.offset
        if isLast { try acceptEnd(torn, of: file, reader: reader) }
        report.bytes += reader.bytesRead
        visitor.progress(bytesDone: report.bytes, bytesTotal: bytesTotal)
    }

    /// Checks the end of the last segment's frames. Any trace of a later frame means corruption.
    private mutating func acceptEnd(_ torn: RecoveryReport.TornTail?, of file: File, reader: SegmentReader) throws(StorageError) {
        let end = reader.offset
        // Skip the torn frame's own header.
        if torn != nil { reader.skip(min(LogFormat.blockBytes, file.size - end)) }
        if let later = try reader.findFrame(segment: file.number, secret: log.secret) {
            throw .damaged(
                file: file.name.text, offset: end,
                reason: "frame \(log.nextSequence) is damaged (\(torn?.reason ?? "its header is unreadable")), "
                    + "and frame \(later.header.sequence) follows at offset \(later.offset)")
        }
        guard let torn else { return }
        markCoverage("tornFrame")
        report.tornTail = torn
        // Zero the torn frame's first block, durably, before any other new write. Otherwise a second torn write at the same place
        // could make its remains valid.
        let block = DiskBlock(capacity: LogFormat.blockBytes)
        block.buffer.append(zeros: LogFormat.blockBytes)
        log.recoveryOperations.append(.write(name: file.name, offset: end, block: block))
    }

    // MARK: Records

    private mutating func deliver<Visitor: RecoveryVisitor>(
        _ frame: FrameHeader, _ view: ByteView, file: FileName, at start: Int, visitor: inout Visitor
    ) throws(StorageError) {
        var offset = LogFormat.frameHeaderBytes
        let end = offset + frame.byteCount
        while offset < end {
            let record = view.slice(offset, end - offset)
            guard let header = RecordHeader.decode(verified: record) else {
                unreachable("a verified record can be read")
            }
            do {
                try deliver(header, header.payload(in: record), at: start + offset, visitor: &visitor)
            } catch {
                throw .damaged(file: file.text, offset: start + offset, reason: error.reason)
            }
            offset += header.totalBytes
        }
        check(offset == end, "records fill their frame")
        report.frames += 1
        report.records += UInt64(frame.recordCount)
        log.endsInSeal = frame.recordCount == 0
        log.nextSequence = frame.sequence + 1
    }

    /// A record has a valid checksum but is invalid at its position in the log.
    private struct MisplacedRecord: Error {
        var reason: String
    }

    private mutating func deliver<Visitor: RecoveryVisitor>(
        _ header: RecordHeader, _ payload: ByteView, at offset: Int, visitor: inout Visitor
    ) throws(MisplacedRecord) {
        guard header.index <= LogFormat.numberMax, header.term <= LogFormat.numberMax else {
            throw MisplacedRecord(reason: "a record's numbers are out of range")
        }
        let index = LogIndex(header.index)
        let term = Term(header.term)
        switch header.type {
        case .entry:
            guard let kind = Entry.Kind(rawValue: header.kind) else {
                throw MisplacedRecord(reason: "an entry has unknown kind \(header.kind)")
            }
            try place(header, at: offset)
            visitor.entry(group: header.group, index: index, term: term, kind: kind, payload: payload)
        case .hardState:
            guard header.index <= UInt64(UInt32.max) else { throw MisplacedRecord(reason: "a vote has an invalid node id") }
            let state = HardState(term: term, vote: header.index == 0 ? nil : NodeID(UInt32(header.index)))
            log.groups[log.slot(of: header.group)].hardState = state
            visitor.hardState(group: header.group, state)
        case .commitHint:
            let slot = log.slot(of: header.group)
            log.groups[slot].commitHint = max(log.groups[slot].commitHint, index)
            visitor.commitHint(group: header.group, index: index)
        case .incarnation:
            log.incarnation = Incarnation(header.index)
            visitor.incarnation(Incarnation(header.index))
        case .base:
            let slot = log.slot(of: header.group)
            guard index >= log.groups[slot].base else {
                throw MisplacedRecord(reason: "the log's base moves back to index \(index)")
            }
            log.groups[slot].rebase(through: index, term: term)
            visitor.base(group: header.group, index: index, term: term)
        case .restart:
            let slot = log.slot(of: header.group)
            guard index >= log.groups[slot].base else {
                throw MisplacedRecord(reason: "the log restarts at an index before its base")
            }
            log.groups[slot].restart(after: index, term: term)
            log.groups[slot].hasEntries = true
            visitor.restart(group: header.group, index: index, term: term)
        case .peer:
            guard let knownState = KnownPeerState(incarnation: header.index, term: header.term, payload: payload) else {
                throw MisplacedRecord(reason: "a peer state record is invalid")
            }
            log.updateKnownState(knownState)
        case .standing:
            log.isResyncing = header.index & LogFormat.resyncingFlag != 0
            log.isDiverged = header.index & LogFormat.divergedFlag != 0
        case .trimmed:
            trimmedBefore = max(trimmedBefore, header.index)
        }
    }

    /// Adds an entry to its group's location index.
    private mutating func place(_ header: RecordHeader, at offset: Int) throws(MisplacedRecord) {
        let slot = log.slot(of: header.group)
        let index = LogIndex(header.index)
        let last = log.groups[slot].last
        // In a trimmed log, a group's first entry may have any index after its base, because the earlier entries were in the
        // removed segments. A later base record closes the gap (`requireLogStart`).
        let isUnknown = isStartTrimmed && !log.groups[slot].hasEntries
        guard index > log.groups[slot].base, isUnknown || index <= last.next else {
            throw MisplacedRecord(reason: "entry \(index) of group \(header.group) follows entry \(last)")
        }
        log.groups[slot].locations.truncate(from: index.rawValue)
        log.groups[slot].locations.append(
            index.rawValue,
            at: LocationIndex.Location(
                segment: log.segments[log.segments.count - 1].number, offset: offset, payloadBytes: header.payloadBytes))
        log.groups[slot].last = index
        log.groups[slot].hasEntries = true
    }

    private var isStartTrimmed: Bool { (used.first?.header?.firstSequence ?? 1) > 1 }

    // MARK: Finishing

    /// Rejects a log whose start is missing without a `trimmed` or `base` record that explains it.
    private func requireLogStart() throws(StorageError) {
        guard let first = used.first, let header = first.header else { return }
        if header.firstSequence > trimmedBefore {
            throw .damaged(
                file: first.name.text, offset: 0,
                reason:
                    "it begins with frame \(header.firstSequence), and the segments with frames from \(trimmedBefore) on are missing"
            )
        }
        for group in log.groups where !group.locations.isEmpty && group.locations.first > group.base.rawValue + 1 {
            throw .damaged(
                file: first.name.text, offset: 0,
                reason: "entries \(group.base.next) to \(group.locations.first - 1) of group \(group.group) are missing")
        }
    }

    /// Repeats the log's last write before anything else. Recovery may have read it from the page cache although it is not on
    /// disk: the process died before the fsync completed, or the fsync failed and the kernel marked the pages clean. All earlier
    /// writes were durable before it began. Rewriting identical bytes is safe even if the write is torn.
    private func repeatLastWrite() throws(StorageError) {
        guard let last = lastWrite else { return }
        let block = DiskBlock(capacity: last.byteCount)
        try source.read(last.file, offset: last.offset, count: last.byteCount, into: block.buffer)
        guard block.buffer.count == last.byteCount else {
            throw .system(file: last.file.text, operation: "read", reason: "it became shorter")
        }
        log.recoveryOperations.insert(.write(name: last.file, offset: last.offset, block: block), at: 0)
    }

    /// Prepares the log for appending. Retires the segments that a crash left behind, and turns unused files into spares.
    private mutating func prepareForAppending() throws(StorageError) {
        while log.segments.count > 1, log.segments[1].firstSequence <= trimmedBefore {
            markCoverage("crashWhileRecycling")
            log.retired.append(log.segments.removeFirst())
        }
        for group in log.groups {
            group.checkInvariants()
            guard let needed = group.locations.firstSegment, needed < log.segments[0].number else { continue }
            throw .damaged(
                file: LogFormat.fileName(segment: needed).text, offset: 0,
                reason: "it holds entries that are needed, but the log was trimmed past it")
        }
        // A segment's header bounds the format of its frames, so continue in a new segment if this one is of an older version.
        if let last = used.last, let header = last.header, header.version < LogFormat.version { log.position = last.size }
        for name in leftovers { log.recoveryOperations.append(.remove(name: name)) }
        for file in unused {
            let segment = LogSegment(number: file.number, byteCount: file.size)
            if file.size == log.options.segmentBytes, log.spares.count < log.options.recycledSegmentsMax {
                log.spares.append(SpareSegment(file: segment, creation: nil))
            } else {
                log.recoveryOperations.append(.remove(name: file.name))
            }
        }
    }
}

extension WriteAheadLog {
    /// Reads the log in `source`, if there is one, and positions it after its last complete frame.
    ///
    /// - Parameters:
    ///   - identity: the node that the log must belong to.
    ///   - visitor: receives the records, in order.
    /// - Returns: the log, ready to append, and a report. Call `flush` immediately, because the first operations create or clean
    ///   up files.
    /// - Throws: `damaged` (with file and offset), `wrongIdentity`, `unsupportedVersion`, or the error of `source`.
    package static func recover<Visitor: RecoveryVisitor>(
        from source: any RecoverySource, identity: NodeIdentity, options: LogOptions, visitor: inout Visitor
    ) throws(StorageError) -> (log: WriteAheadLog, report: RecoveryReport) {
        let log = WriteAheadLog(identity: identity, options: options)
        var recovery = LogRecovery(source: source, log: log)
        try recovery.run(&visitor)
        return (log, recovery.report)
    }
}
