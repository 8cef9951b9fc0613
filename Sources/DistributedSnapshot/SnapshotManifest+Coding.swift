import Base

// The stored formats of a manifest and of a node's part. Integers are little-endian, and lists are encoded as in
// `SnapshotMessage`. Decoding never traps.

/// For error messages: the version of data that starts with `magic`, if that version is unknown. Otherwise nil.
package func unknownVersion(_ bytes: ByteView, magic: UInt32, known: ClosedRange<UInt32>) -> UInt32? {
    var reader = ByteReader(bytes)
    guard reader.integer(UInt32.self) == magic, let version = reader.integer(UInt32.self), !known.contains(version) else {
        return nil
    }
    return version
}

extension SnapshotManifest {
    /// "CRLM".
    private static let magic: UInt32 = 0x4D4C_5243
    /// Version 2 adds the number of shards. An unsharded cluster writes version 1.
    /// Version 3 counts the channels and contradictions in four bytes. It is written only for more than 64 nodes.
    /// Version 4 has the same layout, and is abridged. It is written only for more than 256 nodes.
    private static let versions: ClosedRange<UInt32> = 1...4
    private static let shardsMax: UInt8 = 250

    private var version: UInt32 {
        if isAbridged { return 4 }
        return max(shardCount, parts.count + missing.count) > SnapshotOptions.smallManifestParticipantsMax
            ? 3 : shardCount > 1 ? 2 : 1
    }

    /// The version of a manifest that this release cannot read. Nil for any other bytes.
    package static func unknownVersion(of bytes: ByteView) -> UInt32? {
        DistributedSnapshot.unknownVersion(bytes, magic: magic, known: versions)
    }

    /// Appends the manifest.
    package func encode(into buffer: ByteBuffer) {
        buffer.append(integer: SnapshotManifest.magic)
        buffer.append(integer: version)
        if version > 1 { buffer.append(byte: UInt8(shardCount)) }
        buffer.append(integer: id.rawValue)
        buffer.append(integer: initiator.rawValue)
        buffer.append(byte: outcome.rawValue)
        buffer.append(flag: isStrict)
        buffer.append(list: parts) {
            $0.nodeIncarnation.encode(into: $1)
            $0.summary.encode(into: $1)
        }
        buffer.append(list: missing) {
            $1.append(integer: $0.node.rawValue)
            $1.append(byte: $0.reason.rawValue)
        }
        buffer.append(list: channels, isLong: version > 2) { $0.encode(into: $1) }
        buffer.append(list: contradictions, isLong: version > 2) { text, buffer in
            buffer.append(integer: UInt32(text.utf8.count))
            buffer.append(text: text)
        }
    }

    /// Decodes a manifest. Returns nil unless the bytes are exactly one manifest.
    package init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        guard reader.integer(UInt32.self) == SnapshotManifest.magic, let version = reader.integer(UInt32.self),
            SnapshotManifest.versions.contains(version), let shardCount = version == 1 ? 1 : reader.integer(UInt8.self),
            (1...SnapshotManifest.shardsMax).contains(shardCount),
            let id = reader.snapshotID(), let initiator = reader.nodeID(),
            let outcome = reader.integer(UInt8.self).flatMap({ SnapshotOutcome(rawValue: $0) }), let isStrict = reader.flag(),
            let parts = reader.list(
                max: SnapshotOptions.participantsMax,
                { reader -> Part? in
                    guard let nodeIncarnation = NodeIncarnation(&reader), let summary = PartSummary(&reader) else { return nil }
                    return Part(nodeIncarnation: nodeIncarnation, summary: summary)
                }),
            let missing = reader.list(
                max: SnapshotOptions.participantsMax,
                { reader -> Missing? in
                    guard let node = reader.nodeID(), let tag = reader.integer(UInt8.self),
                        let reason = MissingReason(rawValue: tag)
                    else { return nil }
                    return Missing(node: node, reason: reason)
                }),
            let channels = reader.list(max: .max, isLong: version > 2, { Channel(&$0) }),
            let contradictions = reader.list(
                max: .max, isLong: version > 2,
                { reader -> String? in
                    guard let count = reader.integer(UInt32.self), let text = reader.bytes(Int(count)) else { return nil }
                    return text.text
                }), reader.remaining == 0
        else { return nil }
        self.init(
            id: id, initiator: initiator, outcome: outcome, isStrict: isStrict, parts: parts, missing: missing,
            channels: channels, contradictions: contradictions)
        self.shardCount = Int(shardCount)
        isAbridged = parts.count + missing.count > SnapshotOptions.unabridgedParticipantsMax
        if version != self.version || isAbridged && !channels.isEmpty { return nil }
    }

    private init(
        id: SnapshotID, initiator: NodeID, outcome: SnapshotOutcome, isStrict: Bool, parts: [Part], missing: [Missing],
        channels: [Channel], contradictions: [String]
    ) {
        self.id = id
        self.initiator = initiator
        self.outcome = outcome
        self.isStrict = isStrict
        self.parts = parts
        self.missing = missing
        self.channels = channels
        self.contradictions = contradictions
    }
}

extension SnapshotManifest.Channel {
    fileprivate func encode(into buffer: ByteBuffer) {
        from.encode(into: buffer)
        buffer.append(integer: to.rawValue)
        for count in [number, delivered, inFlight, inFlightBytes] { buffer.append(integer: count) }
        buffer.append(flag: lost != nil)
        buffer.append(integer: lost ?? 0)
        buffer.append(flag: isExact)
    }

    fileprivate init?(_ reader: inout ByteReader) {
        guard let from = NodeIncarnation(&reader), let to = reader.nodeID(), let number = reader.integer(UInt64.self),
            let delivered = reader.integer(UInt64.self), let inFlight = reader.integer(UInt64.self),
            let bytes = reader.integer(UInt64.self), let isKnown = reader.flag(), let lost = reader.integer(UInt64.self),
            let isExact = reader.flag(), isKnown || lost == 0
        else { return nil }
        self.init(
            from: from, to: to, number: number, delivered: delivered, inFlight: inFlight, inFlightBytes: bytes,
            lost: isKnown ? lost : nil, isExact: isExact)
    }
}

extension SnapshotPart {
    /// "CRLP".
    private static let magic: UInt32 = 0x504C_5243
    /// Version 2 added the times at which channels ended. Version 1 can still be read.
    private static let version: UInt32 = 2

    /// The version of a part that this release cannot read. Nil for any other bytes.
    package static func unknownVersion(of bytes: ByteView) -> UInt32? {
        DistributedSnapshot.unknownVersion(bytes, magic: magic, known: 1...version)
    }

    /// Appends the head of the part: snapshot id, node, summary, and when each source ended. The contents follow it in the order
    /// of `summary.incoming`, each as an 8-byte length and its bytes.
    package func encodeHead(into buffer: ByteBuffer) {
        buffer.append(integer: SnapshotPart.magic)
        buffer.append(integer: SnapshotPart.version)
        buffer.append(integer: id.rawValue)
        nodeIncarnation.encode(into: buffer)
        summary.encode(into: buffer)
        let times = endedAfter ?? summary.sources.map { _ in Nanoseconds(0) }
        check(times.count == summary.sources.count, "every source has an end time")
        for time in times { buffer.append(integer: time.rawValue) }
    }

    /// Decodes a part. Returns nil unless the bytes are exactly one part and every content matches its channel's checksum.
    package init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        guard reader.integer(UInt32.self) == SnapshotPart.magic, let version = reader.integer(UInt32.self),
            version == 1 || version == SnapshotPart.version, let id = reader.snapshotID(),
            let nodeIncarnation = NodeIncarnation(&reader),
            let summary = PartSummary(&reader)
        else { return nil }
        var times: [Nanoseconds] = []
        for _ in summary.sources where version > 1 {
            guard let time = reader.integer(UInt64.self) else { return nil }
            times.append(Nanoseconds(time))
        }
        var contents: [[UInt8]] = []
        for channel in summary.incoming {
            guard let count = reader.integer(UInt64.self), let content = reader.bytes(Int(clamping: count)),
                CRC32C.checksum(content) == channel.checksum
            else { return nil }
            contents.append(content.array)
        }
        if reader.remaining != 0 { return nil }
        self.init(
            id: id, nodeIncarnation: nodeIncarnation, summary: summary, endedAfter: version > 1 ? times : nil, contents: contents)
    }
}
