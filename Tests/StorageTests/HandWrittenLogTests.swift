import Base
import Consensus
import Testing

@testable import Storage
@testable import StorageTestSupport
@testable import TestSupport

/// Little-endian fields, each given with its size in bytes.
func fields(_ values: (UInt64, Int)...) -> [UInt8] {
    values.flatMap { value, size in (0..<size).map { UInt8(value >> (8 * $0) & 0xFF) } }
}

func checksum(_ bytes: [UInt8], seed: UInt32 = 0) -> [UInt8] {
    fields((UInt64(bytes.withView { CRC32C.checksum($0, continuing: seed) }), 4))
}

/// Logs that are written by hand from docs/internals/log-format.md. Their checksums are right, so recovery and the inspector have to
/// judge the content.
@Suite struct HandWrittenLogTests {
    private struct Frame {
        var records: [[UInt8]]
        var sequence: UInt64?
        var extraRecords: Int = 0
        var extraBytes: Int = 0
        var flags: UInt64 = 0
        var block: UInt64?
        var isMixed: Bool = false
    }

    private let secret: LogSecret = LogSecret(salt: LogRig.identity.salt)
    private let limit: UInt64 = 1 << 62

    private func record(_ type: UInt64, _ index: UInt64, term: UInt64 = 0, kind: UInt64 = 0, _ payload: [UInt8] = []) -> [UInt8] {
        let body: [UInt8] = fields((UInt64(payload.count), 4), (6, 4), (type, 1), (kind, 3), (index, 8), (term, 8)) + payload
        return checksum(body, seed: secret.recordSeed) + body + [UInt8](repeating: 0, count: (8 - payload.count % 8) % 8)
    }

    private func record(_ type: RecordType, _ index: UInt64, term: UInt64 = 0, kind: UInt64 = 0, _ payload: [UInt8] = [])
        -> [UInt8]
    {
        record(UInt64(type.rawValue), index, term: term, kind: kind, payload)
    }

    private func peer(_ node: UInt64 = 2, index: UInt64 = 3, vote: UInt64 = 0, known: UInt64 = 5) -> [UInt8] {
        record(.peer, 7, term: 8, fields((node, 4), (index, 8), (vote, 8), (known, 8)))
    }

    /// A segment of four blocks, with one block for each frame.
    private func segment(
        _ number: UInt64 = 1, first: UInt64 = 1, version: UInt64 = 2, size: UInt64 = 16_384, node: UInt64 = 3, _ frames: Frame...
    ) -> [UInt8] {
        func padded(_ bytes: [UInt8], to count: Int) -> [UInt8] { bytes + [UInt8](repeating: 0, count: count - bytes.count) }
        let head: [UInt8] =
            Array("CORACLOG".utf8)
            + fields((version, 4), (node, 4), (1, 8), (2, 8), (0x5EED, 8), (number, 8), (first, 8), (size, 8))
        var bytes: [UInt8] = padded(head + checksum(head), to: 4096)
        for (position, frame) in frames.enumerated() {
            let records: [UInt8] = Array(frame.records.joined())
            let checksums: [UInt8] = checksum(frame.records.flatMap { $0.prefix(4) }, seed: frame.isMixed ? 1 : 0)
            let start: [UInt8] =
                fields(
                    (secret.frameMark, 8), (frame.sequence ?? first + UInt64(position), 8), (number, 8),
                    (frame.block ?? UInt64(position + 1), 4),
                    (UInt64(records.count + frame.extraBytes), 4), (UInt64(frame.records.count + frame.extraRecords), 4),
                    (frame.flags, 4)) + checksums
            bytes += padded(start + checksum(start, seed: secret.frameSeed) + records, to: 4096)
        }
        return padded(bytes, to: 16_384)
    }

    private func frame(_ records: [UInt8]...) -> Frame { Frame(records: records) }
    private func name(_ number: UInt64) -> String { "log-000000000000000\(number)" }

    private func disk(_ files: [UInt64: [UInt8]]) -> MemoryDisk {
        let disk: MemoryDisk = MemoryDisk()
        for (number, bytes) in files { disk.files[name(number)] = bytes }
        return disk
    }

    /// Recovery's error without the zeros of the file's name; empty if it succeeds.
    private func refusal(_ files: [UInt64: [UInt8]]) -> String {
        do { _ = try LogRig(disk(files)) } catch { return String("\(error)".dropFirst(19)) }
        return ""
    }

    private func listing(_ files: [UInt64: [UInt8]]) throws -> [String] {
        var lines: [String] = []
        _ = try LogInspector.inspect(disk(files), identity: LogRig.identity) { item in
            let numbers: [String?] = [
                item.group.map { "group \($0)" }, item.index.map { "index \($0)" }, item.term.map { "term \($0)" },
            ]
            let notes: [String?] = [
                item.kind == .segment || item.detail.isEmpty ? nil : item.detail, item.payload.map { "\($0)" },
                item.verdict == .good ? nil : "\(item.verdict)",
            ]
            let place: String = "\(item.offset)+\(item.byteCount) #\(item.sequence) \(item.kind.rawValue)"
            lines.append(([place] + (numbers + notes).compactMap { $0 }).joined(separator: "; ").filter { $0 != "\\" })
        }
        return lines
    }

    @Test func aRecordMustFitItsPlaceInTheLog() {
        let (one, base): ([UInt8], [UInt8]) = (record(.entry, 1), record(.base, 5))
        let rows: KeyValuePairs<String, [[[UInt8]]]> = [
            "": [
                [record(.incarnation, limit, term: limit)], [record(.hardState, 0xFFFF_FFFF)], [base, base, record(.entry, 6)],
                [base, record(.restart, 5)],
                [one, record(.entry, 2), one], [peer(index: limit, vote: limit, known: limit)], [peer(1)],
                [record(.entry, 1, kind: 2)],
            ],
            "a record's numbers are out of range": [[record(.incarnation, limit + 1)], [record(.hardState, 0, term: limit + 1)]],
            "an entry has unknown kind 3": [[record(.entry, 1, kind: 3)]],
            "a vote has an invalid node id": [[record(.hardState, 1 << 32)]],
            "the log's base moves back to index 4": [[base, record(.base, 4)]],
            "the log restarts at an index before its base": [[base, record(.restart, 4)]],
            "a peer state record is invalid": [
                peer(0), peer(index: limit + 1), peer(vote: limit + 1), peer(known: limit + 1),
                record(.peer, 1, [UInt8](repeating: 1, count: 29)),
            ].map { [$0] },
            "entry 2 of group 6 follows entry 0": [[record(.entry, 2)]],
            "entry 3 of group 6 follows entry 1": [[one, record(.entry, 3)]],
            "entry 5 of group 6 follows entry 5": [[base, record(.entry, 5)]],
        ]
        for (reason, logs) in rows {
            for records in logs {
                let expected: String =
                    reason.isEmpty ? "" : "1 is damaged at offset \(4096 + 48 + 32 * (records.count - 1)): \(reason)"
                expectEqual(refusal([1: segment(1, Frame(records: records))]), expected)
            }
        }
    }

    @Test func segmentsMustFormOneLog() {
        let (seal, trimmed): (Frame, [UInt8]) = (frame(), record(.trimmed, 2))
        let rows: [([UInt64: [UInt8]], String)] = [
            ([1: segment(first: 0)], "1 is damaged at offset 0: its header says that it begins with frame 0"),
            ([1: segment(first: limit + 1)], "1 is damaged at offset 0: its header says that it begins with frame \(limit + 1)"),
            ([1: segment(first: limit, frame(record(.trimmed, limit)))], ""),
            ([1: segment(2)], "1 is damaged at offset 0: its header says that it is segment 2"),
            ([1: segment(size: 8192)], "1 is damaged at offset 8192: it has 16384 bytes instead of 8192"),
            ([1: segment(size: 20_480)], "1 is damaged at offset 16384: it has 16384 bytes instead of 20480"),
            ([1: segment(size: .max)], "1 is damaged at offset 0: it has 16384 bytes instead of -1"),
            ([1: segment(version: 0)], "1 has format version 0, which this release can't read"),
            ([1: segment(version: 3)], "1 has format version 3, which this release can't read"),
            ([2: segment(1)], "2 is damaged at offset 0: it is segment 1 of this log under another name"),
            ([1: segment(1), 2: segment(1)], "2 is damaged at offset 0: it is segment 1 of this log under another name"),
            ([1: segment(1, seal), 2: segment(2)], "2 is damaged at offset 0: it begins with frame 1, which was read before"),
            (
                [1: segment(1, seal), 2: segment(2, first: 3)],
                "1 is damaged at offset 8192: frame 2 is missing or damaged, and \(name(2)) continues with frame 3"
            ),
            (
                [1: [0] + segment(1, seal).dropFirst()],
                "1 is damaged at offset 0: the segment header is missing, but frame 1 is at offset 4096"
            ),
            (
                [2: segment(2, first: 2, seal)],
                "2 is damaged at offset 0: it begins with frame 2, and the segments with frames from 1 on are missing"
            ),
            (
                [
                    2: segment(2, first: 2, frame(trimmed, record(.trimmed, 1), record(.entry, 8), record(.base, 7))),
                    3: segment(1, seal),
                ], ""
            ),
            (
                [2: segment(2, first: 2, frame(trimmed, record(.entry, 8), record(.base, 5)))],
                "2 is damaged at offset 0: entries 6 to 7 of group 6 are missing"
            ),
            (
                [2: segment(2, first: 2, frame(trimmed, record(.entry, 8), record(.entry, 10)))],
                "2 is damaged at offset 4208: entry 10 of group 6 follows entry 8"
            ),
            (
                [2: segment(2, first: 2, frame(trimmed, record(.restart, 5), record(.entry, 7)))],
                "2 is damaged at offset 4208: entry 7 of group 6 follows entry 5"
            ),
            (
                [1: segment(1, frame(record(.entry, 1))), 2: segment(2, first: 2, frame(trimmed))],
                "1 is damaged at offset 0: it holds entries that are needed, but the log was trimmed past it"
            ),
        ]
        for (files, expected) in rows { expectEqual(refusal(files), expected) }
    }

    /// An inconsistent frame is a torn write at the end of the log, and corruption before another frame.
    @Test func aFrameMustAgreeWithItsRecords() throws {
        let records: [[UInt8]] = [record(.entry, 1, [1, 2, 3])]
        let rows: [(Frame, String?)] = [
            (Frame(records: records, extraRecords: 1), "it has 1 records instead of 2"),
            (Frame(records: records, isMixed: true), "its records do not match the frame's checksum"),
            (Frame(records: records, extraBytes: -5), "a record extends past the end of its frame"),
            (Frame(records: records, extraBytes: -6), "a record extends past the end of its frame"),
            (Frame(records: records, extraBytes: 31), "a record header is truncated"),
            (Frame(records: records, extraBytes: 32), "a record's checksum is wrong"),
            (frame(record(10, 1)), "a record's type 10 is unknown"),
            (Frame(records: records, extraBytes: 12_288), "it extends past the end of the file"),
            (Frame(records: records, flags: 1), nil), (Frame(records: records, block: 2), nil),
        ]
        for (bad, reason) in rows {
            let rig: LogRig = try LogRig(disk([1: segment(1, bad)]))
            let size: Int = bad.extraBytes > 4096 ? 16_384 : 4096
            expectEqual(
                rig.report.tornTail?.description,
                reason.map {
                    "\(name(1)): truncated frame 1, \(size) bytes at offset 4096, which was never completed (\($0))"
                })
            #expect(rig.found.records.isEmpty && rig.report.frames == 0)
            let damage: String =
                "1 is damaged at offset 4096: frame 1 is damaged (\(reason ?? "its header is unreadable")), and frame 2 follows at offset 8192"
            expectEqual(refusal([1: segment(1, bad, frame())]), damage)
        }
        #expect(refusal([1: segment(1, Frame(records: [], sequence: 2))]).hasSuffix("and frame 2 follows at offset 4096"))
    }

    @Test func recoveryReportsWhatItReadAndRestoresTheNodesOwnRecords() throws {
        for flags in UInt64(0)...3 {
            let first: [UInt8] = segment(1, frame(peer(index: 1), peer(1), record(.standing, 3 - flags)), frame())
            let rig: LogRig = try LogRig(
                disk([1: first, 2: segment(2, first: 3, frame(peer(vote: 4), record(.standing, flags))), 3: [], 4: [0]]))
            expectEqual(rig.report, RecoveryReport(segments: 2, frames: 3, records: 5, bytes: 32_768))
            #expect(rig.found.lastProgress == (32_768, 32_768) && rig.found.progressCalls == 5)
            #expect(rig.log.isResyncing == (flags & 1 == 1) && rig.log.isDiverged == (flags > 1))
            let state: KnownPeerState = rig.log.knownState(of: NodeID(2))
            expectEqual(
                [
                    state.incarnation.rawValue, state.term.rawValue, state.index.rawValue, state.votedIn.rawValue,
                    state.knownIn.rawValue,
                ], [7, 8, 3, 4, 5])
            expectEqual([1, 2, 3].map { rig.log.hasKnownState(NodeID($0)) }, [true, true, false])
        }
    }

    @Test(arguments: [UInt64(1), 2]) func framesOfThisReleaseNeverGoIntoAnOlderSegment(version: UInt64) throws {
        let rig: LogRig = try LogRig(disk([1: segment(version: version, frame())]))
        rig.append(incarnation: 1)
        rig.settle()
        try expectEqual(rig.recovered().report.segments, version == 1 ? 2 : 1)
    }

    @Test func unusedFilesOfTheRightSizeBecomeSpares() throws {
        let zeros: [UInt8] = [UInt8](repeating: 0, count: 16_384)
        let rig: LogRig = try LogRig(disk([1: segment(1), 2: Array(zeros.dropLast(4096)), 3: zeros, 4: zeros, 5: zeros]))
        rig.settle()
        #expect(rig.disk.names == [1, 3, 4].map(name) && rig.log.diskBytes == 3 * 16_384)
    }

    @Test func theInspectorDescribesEveryKindOfRecord() throws {
        let records: [[UInt8]] = [
            record(.entry, 1, term: 2, [9]), record(.entry, 2, term: 2, kind: 1), record(.entry, 3, term: 2, kind: 7),
            record(.hardState, 0, term: 2),
            record(.hardState, 1, term: 3), record(.commitHint, 4), record(.base, 5, term: 6), record(.restart, 7, term: 8),
            record(.incarnation, 9),
            record(.trimmed, 1), record(.standing, 0), record(.standing, 1), record(.standing, 2), record(.peer, 1), peer(),
            peer(vote: 4),
        ]
        let seen: String = "seen by this node's incarnation 5"
        try expectEqual(
            listing([1: segment(1, Frame(records: records), frame())]),
            [
                "0+16384 #1 segment", "4096+4096 #1 frame; 16 records",
                "4144+40 #1 entry; group 6; index 1; term 2; command, 1 bytes; [9]",
                "4184+32 #1 entry; group 6; index 2; term 2; empty, 0 bytes",
                "4216+32 #1 entry; group 6; index 3; term 2; unknown kind 7, 0 bytes; bad(\"its kind is unknown\")",
                "4248+32 #1 hard state; group 6; term 2; no vote", "4280+32 #1 hard state; group 6; term 3; vote 1",
                "4312+32 #1 commit hint; group 6; index 4",
                "4344+32 #1 base; group 6; index 5; term 6", "4376+32 #1 restart; group 6; index 7; term 8",
                "4408+32 #1 incarnation; 9",
                "4440+32 #1 trimmed; frames before 1", "4472+32 #1 standing; healthy",
                "4504+32 #1 standing; lost data, resyncing",
                "4536+32 #1 standing; diverged from the majority", "4568+32 #1 peer; unreadable",
                "4600+64 #1 peer; node 2, incarnation 7, had entry 3 in term 8, \(seen)",
                "4664+64 #1 peer; node 2, incarnation 7, had entry 3 in term 8, voted for this node in term 4, \(seen)",
                "8192+4096 #2 frame; seal",
            ])
    }

    @Test func theInspectorJudgesEverySegmentAndFrame() throws {
        let files: [UInt64: [UInt8]] = [
            1: segment(1, first: 4, frame(), Frame(records: [], flags: 1), frame()),
            2: segment(
                2, first: 8, Frame(records: [record(.incarnation, 1), record(10, 1)]), Frame(records: [], extraBytes: 8192)),
            3: segment(1),
            4: segment(5), 5: segment(5, size: 4096), 6: segment(6, version: 3), 7: [1, 2], 8: segment(8, node: 4),
            9: segment(9, first: 10),
        ]
        let unknown: String = "bad(\"a record's type 10 is unknown\")"
        try expectEqual(
            listing(files),
            [
                "0+16384 #4 segment", "4096+4096 #4 frame; seal", "8192+4096 #5 unreadable; bad(\"there is no readable frame\")",
                "12288+4096 #6 frame; seal; bad(\"expected frame 5\")", "0+16384 #8 segment; bad(\"expected frame 7\")",
                "4096+4096 #8 frame; 2 records; \(unknown)", "4144+32 #8 incarnation; 1", "4176+32 #8 unreadable; \(unknown)",
                "8192+12288 #9 frame; seal; bad(\"it extends past the end of the file\")",
                "0+16384 #1 segment; unused(\"recycled, not in use yet\")",
                "0+16384 #1 segment; bad(\"its header has a different segment number\")",
                "0+16384 #1 segment; bad(\"it should have 4096 bytes\")",
                "0+16384 #0 segment; bad(\"its format version 3 is unknown\")",
                "0+2 #0 segment; unused(\"the file is shorter than a segment header\")",
                "0+16384 #1 segment; bad(\"\(name(8)) does not belong to this node: it belongs to node 4, this is node 3\")",
                "0+16384 #10 segment",
            ])
        try expectEqual(
            listing([1: segment(1, Frame(records: [], sequence: 2))]).last, "4096+4096 #2 frame; seal; bad(\"expected frame 1\")")
        var details: [String] = []
        _ = try LogInspector.inspect(disk([1: segment(1)]), identity: LogRig.identity) { details.append($0.detail) }
        expectEqual(details, ["cluster \(LogRig.identity.clusterID), node 3, segment 1"])
    }
}
