import Base

/// A segment file that is not in use yet.
struct SpareSegment: Equatable {
    var file: LogSegment
    /// The pending `create` operation, or nil once the file exists.
    var creation: UInt64?
}

// Creating, recycling and removing segments. The numbers of the segments in use ascend. A created or recycled file gets a number
// above all others, so a number that has held frames is never reused.

extension WriteAheadLog {
    /// Bytes of all segment files, spares included.
    package var diskBytes: Int {
        var bytes = 0
        for segment in segments { bytes += segment.byteCount }
        for spare in spares { bytes += spare.file.byteCount }
        for segment in retired { bytes += segment.byteCount }
        for frame in waiting + [building, writing?.frame].compactMap({ $0 }) {
            for segment in frame.retiredSegments { bytes += segment.byteCount }
        }
        return bytes
    }

    /// Bytes of the segments before the current one, which compaction can free.
    package var closedSegmentBytes: Int { segments.dropLast().reduce(0) { $0 + $1.byteCount } }

    /// The log's file names, for checkers. Complete only while the log is idle.
    package var fileNames: [FileName] { (segments + spares.map(\.file) + retired).map(\.name) }

    /// Makes sure that `frame` fits at `position` in the last segment, and starts the next segment if it does not.
    ///
    /// - Returns: false if that segment is not ready yet. It is then requested.
    func ensureSpace(for frame: PendingFrame, into operations: inout [DiskOperation]) -> Bool {
        if let current = segments.last, current.number > abandonedThrough, position + frame.totalBytes <= current.byteCount {
            return true
        }
        let needed = LogFormat.blockBytes + frame.totalBytes
        guard let ready = spares.firstIndex(where: { $0.creation == nil && $0.file.byteCount >= needed }) else {
            let isComing = spares.contains { $0.file.byteCount >= needed }
            markCoverage("frameWithoutSegment")
            if !isComing { requestSpare(byteCount: max(needed, options.segmentBytes), into: &operations) }
            return false
        }
        if isLastSpareKept { return false }
        use(spares.remove(at: ready).file, firstSequence: frame.sequence, into: &operations)
        return true
    }

    /// When disk space is low, the last spare is reserved for the records that compact the log. Without space for those, the log
    /// could never shrink.
    private var isLastSpareKept: Bool {
        // The current segment cannot be removed until another one is in use.
        if !keepsFewSpares || segments.count < 2 { return false }
        return spares.count { $0.creation == nil } <= 1 && !isCompactionPending
    }

    /// Starts using a spare. Its header is durable before any frame is written.
    private func use(_ file: LogSegment, firstSequence: UInt64, into operations: inout [DiskOperation]) {
        check(segments.last.map { $0.number < file.number } ?? true, "numbers of segments in use ascend")
        check(segments.last.map { $0.firstSequence <= firstSequence } ?? true, "frame numbers ascend across segments")
        var segment = file
        segment.firstSequence = firstSequence
        let header = SegmentHeader(
            identity: identity, number: segment.number, firstSequence: firstSequence, byteCount: segment.byteCount)
        let block = DiskBlock(capacity: LogFormat.blockBytes)
        header.encode(into: block.buffer)
        _ = emit(.write(name: segment.name, offset: 0, block: block), into: &operations)
        segments.append(segment)
        position = LogFormat.blockBytes
    }

    /// Renumbers the spares whose numbers are below the current segment's, which happens after an oversized segment.
    func renumberSpares(into operations: inout [DiskOperation]) {
        guard let current = segments.last?.number else { return }
        for spare in spares.indices where spares[spare].creation == nil && spares[spare].file.number < current {
            markCoverage("spareOvertaken")
            spares[spare].file = renamed(spares[spare].file, into: &operations)
        }
        sortSpares()
    }

    /// Renames a file to the next number, under which it holds no frames.
    private func renamed(_ file: LogSegment, into operations: inout [DiskOperation]) -> LogSegment {
        let renamed = LogSegment(number: nextSegment, byteCount: file.byteCount)
        nextSegment += 1
        _ = emit(.rename(from: file.name, to: renamed.name), into: &operations)
        return renamed
    }

    private func sortSpares() {
        // Fast path: this runs in every turn.
        if spares.indices.dropFirst().allSatisfy({ spares[$0 - 1].file.number < spares[$0].file.number }) { return }
        spares = spares.ordered { $0.file.number < $1.file.number }
    }

    /// Asks for spare segments of the usual size, so that one is always ready before it is needed.
    func ensureSpares(into operations: inout [DiskOperation]) {
        let usual = spares.count { $0.file.byteCount == options.segmentBytes }
        if keepsFewSpares, usual > sparesMax,
            let last = spares.lastIndex(where: { $0.creation == nil && $0.file.byteCount == options.segmentBytes })
        {
            _ = emit(.remove(name: spares.remove(at: last).file.name), into: &operations)
        }
        if segmentsAllowed == 0, spares.isEmpty, !isDiskFull {
            create(byteCount: min(WriteAheadLog.smallSegmentBytes, options.segmentBytes), into: &operations)
        }
        for _ in 0..<max(0, sparesMin - usual) { requestSpare(byteCount: options.segmentBytes, into: &operations) }
    }

    private func requestSpare(byteCount: Int, into operations: inout [DiskOperation]) {
        if isDiskFull || segmentsAllowed == 0 { return }
        segmentsAllowed = segmentsAllowed.map { $0 - 1 }
        create(byteCount: byteCount, into: &operations)
    }

    /// The size of the segment that is created when there is no space for a normal one. It is enough for the compaction records.
    private static let smallSegmentBytes = 256 << 10

    private func create(byteCount: Int, into operations: inout [DiskOperation]) {
        let file = LogSegment(number: nextSegment, byteCount: byteCount)
        nextSegment += 1
        let number = emit(.create(name: file.name, byteCount: byteCount), into: &operations)
        spares.append(SpareSegment(file: file, creation: number))
    }

    /// Marks a spare as ready if this operation created it.
    func spareCompleted(operation: UInt64) {
        guard let spare = spares.firstIndex(where: { $0.creation == operation }) else { return }
        spares[spare].creation = nil
    }

    /// When disk space is low, one more spare is needed, because the last one is reserved.
    private var sparesMin: Int { options.spareSegments + (keepsFewSpares ? 1 : 0) }
    private var sparesMax: Int { keepsFewSpares ? sparesMin : options.recycledSegmentsMax }

    // MARK: Full disks

    /// Whether a spare segment is ready for use.
    package var isSpareReady: Bool { spares.contains { $0.creation == nil } }

    /// Whether a pending frame fits in no segment, and none is being created.
    package var isOutOfSegments: Bool {
        guard writing == nil, !spares.contains(where: { $0.creation != nil }), let frame = waiting.first ?? building else {
            return false
        }
        if let current = segments.last, current.number > abandonedThrough, position + frame.totalBytes <= current.byteCount {
            return false
        }
        return isLastSpareKept
            || !spares.contains { $0.creation == nil && $0.file.byteCount >= LogFormat.blockBytes + frame.totalBytes }
    }

    /// Handles a segment creation that failed because the disk is full. Returns false if the operation was something else.
    package func segmentRefused(_ operation: UInt64) -> Bool {
        guard let spare = spares.firstIndex(where: { $0.creation == operation }) else { return false }
        markCoverage("segmentRefused")
        spares.remove(at: spare)
        isDiskFull = true
        return true
    }

    /// Allows creating segments again, because the disk may have free space now.
    package func allowNewSegments() { isDiskFull = false }

    /// Recycles or removes retired segments, oldest first, so that the remaining ones are always contiguous. A segment that is
    /// still being read waits.
    func recycle(into operations: inout [DiskOperation]) {
        while let oldest = retired.first, !reads.contains(where: { $0.segment.number == oldest.number }) {
            retired.removeFirst()
            if oldest.number > abandonedThrough, oldest.byteCount == options.segmentBytes,
                spares.count < sparesMax
            {
                spares.append(SpareSegment(file: renamed(oldest, into: &operations), creation: nil))
            } else {
                let number = emit(.remove(name: oldest.name), into: &operations)
                if oldest.number <= abandonedThrough { removals.append(number) }
            }
        }
        if !retired.isEmpty { markCoverage("recyclingWaitsForRead") }
    }
}
