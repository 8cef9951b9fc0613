import Base
import Consensus

/// A read of entries that is in progress.
struct PendingRead {
    var operation: UInt64
    var group: GroupID
    var from: LogIndex
    /// The number of entries that the read is expected to return.
    var count: Int
    var segment: LogSegment
    /// The segment offset at which the read starts.
    var start: Int
    /// Each entry's record offset, relative to `start`, and its payload size.
    var places: [(offset: Int, payloadBytes: Int)]

    /// The entries from `index` on are no longer part of the log.
    mutating func truncate(from index: UInt64) {
        if index < from.rawValue + UInt64(count) { markCoverage("readCutUnderWay") }
        count = index <= from.rawValue ? 0 : min(count, Int(index - from.rawValue))
    }
}

// Reading entries that are no longer in the cache of `Raft`.

extension WriteAheadLog {
    /// The entries that a completed read returned.
    package struct EntriesRead: Equatable, Sendable {
        package var group: GroupID
        /// The index that was asked for.
        package var from: LogIndex
        /// Contiguous from `from`. There may be fewer than requested, or none, if the log was truncated meanwhile.
        package var entries: [Entry]
    }

    /// The entries of `group` that can be read back: durable, not replaced, not covered by a state file. Nil when there are none.
    package func readable(group: GroupID) -> ClosedRange<LogIndex>? {
        guard let slot = groups.firstIndex(where: { $0.group == group }), !groups[slot].locations.isEmpty else { return nil }
        return LogIndex(groups[slot].locations.first)...LogIndex(groups[slot].locations.last)
    }

    /// Requests durable entries of `group` from index `from` on: as many as fit in about `bytesMax` contiguous bytes, but at
    /// least one.
    ///
    /// - Returns: the number of the read operation; `entriesRead` takes its bytes. Nil when `from` is not (or no longer,
    ///   or not yet durably) in the log.
    package func requestEntries(
        group: GroupID, from: LogIndex, bytesMax: Int, into operations: inout [DiskOperation]
    ) -> UInt64? {
        guard let slot = groups.firstIndex(where: { $0.group == group }),
            let first = groups[slot].locations.location(of: from.rawValue)
        else { return nil }
        guard let segment = segments.first(where: { $0.number == first.segment }) else {
            unreachable("entries lie in segments in use")
        }
        let start = first.offset & ~(LogFormat.blockBytes - 1)
        var end = first.offset
        var index = from.rawValue
        var places: [(offset: Int, payloadBytes: Int)] = []
        while let next = groups[slot].locations.location(of: index), next.segment == first.segment {
            let nextEnd = next.offset + LogFormat.recordBytes(payload: next.payloadBytes)
            check(next.offset >= end, "entry offsets ascend within a segment")
            if !places.isEmpty, nextEnd - start > bytesMax { break }
            places.append((next.offset - start, next.payloadBytes))
            end = nextEnd
            index += 1
        }
        let count = LogFormat.blocks(end - start)
        check(start + count <= segment.byteCount, "entries lie inside their segment")
        let number = emit(.read(name: segment.name, offset: start, count: count), into: &operations)
        reads.append(
            PendingRead(
                operation: number, group: group, from: from, count: places.count, segment: segment, start: start, places: places))
        return number
    }

    /// Takes the bytes of read operation `number` and verifies the entries in them.
    ///
    /// - Throws: `damaged` when they are not what was written.
    package func entriesRead(number: UInt64, bytes: ByteView) throws(StorageError) -> EntriesRead {
        guard let position = reads.firstIndex(where: { $0.operation == number }) else {
            unreachable("only a requested read completes")
        }
        let read = reads.remove(at: position)
        var entries: [Entry] = []
        entries.reserveCapacity(read.count)
        for place in read.places.prefix(read.count) {
            let index = LogIndex(read.from.rawValue + UInt64(entries.count))
            entries.append(try entry(index, at: place.offset, payloadBytes: place.payloadBytes, of: read, bytes: bytes))
        }
        return EntriesRead(group: read.group, from: read.from, entries: entries)
    }

    /// Forgets read operation `number`, which failed.
    package func forgetRead(_ number: UInt64) { reads.removeAll { $0.operation == number } }

    private func entry(
        _ index: LogIndex, at offset: Int, payloadBytes: Int, of read: PendingRead, bytes: ByteView
    ) throws(StorageError) -> Entry {
        func damaged(_ reason: String) -> StorageError {
            .damaged(file: read.segment.name.text, offset: read.start + offset, reason: "can't read entry \(index): \(reason)")
        }
        let size = LogFormat.recordHeaderBytes + payloadBytes
        guard offset + size <= bytes.count else { throw damaged("the file was truncated") }
        let view = bytes.slice(offset, size)
        switch RecordHeader.decode(view, secret: secret) {
        case .bad(let reason): throw damaged(reason)
        case .good(let header, _):
            guard header.type == .entry, header.group == read.group, header.index == index.rawValue,
                let kind = Entry.Kind(rawValue: header.kind)
            else { throw damaged("found a different record at its offset") }
            return Entry(term: Term(header.term), index: index, kind: kind, payload: header.payload(in: view).array)
        }
    }
}
