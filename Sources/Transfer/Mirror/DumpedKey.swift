import Base
import Database
import RESP
import Structures

/// A key as DUMP and PEXPIRETIME return it.
package struct DumpedKey {
    /// What a comparison sees of a key.
    private enum Content: Equatable {
        case absent
        /// A value that Coracle can't decode, such as a module's.
        case unknown
        case value(Digest, expiryTime: Int64?)
    }

    package let payload: [UInt8]
    /// Unix time in milliseconds.
    package let expiryTime: Int64?

    package init(payload: [UInt8], expiryTime: Int64?) { (self.payload, self.expiryTime) = (payload, expiryTime) }

    /// Whether the target has in `b` what the source has in `a`, whatever their encodings. Nil is a missing key.
    ///
    /// - Parameters:
    ///   - horizon: keys and hash fields that expire by then count as missing, because either server may have removed them.
    ///   - comparesFieldTTLs: false if one of the servers can't store them.
    ///   - accepts: decides for two JSON documents.
    package static func areEqual(
        _ a: DumpedKey?, _ b: DumpedKey?, horizon: Int64, comparesFieldTTLs: Bool,
        accepts: (JSONComparison) -> Bool = { $0 == .equal }
    ) -> Bool {
        if let a, let b, a.expiryTime == b.expiryTime, a.payload.count > DumpPayload.footerBytes,
            a.payload.dropLast(DumpPayload.footerBytes) == b.payload.dropLast(DumpPayload.footerBytes)
        {
            return true
        }
        if let a, let b, a.expiryTime == b.expiryTime, JSONComparison(source: a.payload, copy: b.payload).map(accepts) == true {
            return true
        }
        let (first, settings): (Content, [Int]?) = a?.content(horizon, comparesFieldTTLs) ?? (.absent, nil)
        let (second, copied): (Content, [Int]?) = b?.content(horizon, comparesFieldTTLs) ?? (.absent, nil)
        let initial: StreamProducers.Summary = StreamProducers.Summary()
        return first != .unknown && first == second
            && (settings == nil || settings == copied ?? [initial.seconds, initial.idsMax])
    }

    /// The size with its strings decompressed, and its type. Nil if that size is at most `bytes`.
    func size(ifAbove bytes: Int) -> (bytes: Int, type: ValueType?)? {
        // LZF turns 3 bytes into at most 264.
        if payload.count * 88 <= bytes || payload.count <= DumpPayload.footerBytes { return nil }
        return payload.withView { (payload: ByteView) -> (bytes: Int, type: ValueType?)? in
            let version: UInt16 = payload.integer(at: payload.count - DumpPayload.footerBytes, as: UInt16.self)
            let type: RDBType? = RDBType(byte: payload[0], version: Int(version))
            let reader: RDBReader = RDBReader(payload.dropFirst(1), expandedBytesMax: .max)
            if let type { try? reader.skipValue(type) }
            let total: Int = payload.count + reader.decompressionGrowthBytes
            return total > bytes ? (total, type?.valueType) : nil
        }
    }

    private func withValue<Result>(_ body: (RDBValue) -> Result) -> Result? {
        payload.withView { payload in
            guard let (bytes, version) = DumpPayload.open(payload) else { return nil }
            let reader = RDBReader(bytes, expandedBytesMax: .max)
            return withExtendedLifetime(reader) {
                (try? DumpPayload.value(reader, version: version, seed: 1, limits: CollectionLimits())).map(body)
            }
        }
    }

    private func content(_ horizon: Int64, _ comparesFieldTTLs: Bool) -> (Content, producerSettings: [Int]?) {
        if let expiryTime, expiryTime <= horizon { return (.absent, nil) }
        let copy: ContentDigest.Copy = .restored(horizon: comparesFieldTTLs ? horizon : nil)
        guard let digest = payload.withView({ ContentDigest(payload: $0, copy) }) else { return (.unknown, nil) }
        return (digest.isAbsent ? .absent : .value(digest.value, expiryTime: expiryTime), digest.producerSettings)
    }

    /// For a hash with field TTLs: a payload without them, which every Redis and Valkey accepts, and the TTLs. Otherwise nil.
    package func splitFieldTTLs() -> (payload: [UInt8], fields: [(name: [UInt8], expiryTime: Int64)])? {
        if payload.first != RDBType.hashExpiries.byte { return nil }
        return withValue { value -> (payload: [UInt8], fields: [(name: [UInt8], expiryTime: Int64)])? in
            guard case .collection(let collection) = value, let hash = collection as? HashValue else { return nil }
            var fields: [(name: [UInt8], expiryTime: Int64)] = []
            hash.forEach { field, _ in
                if let time = field.withBytes({ hash.expiryTime(ofField: $0) }) {
                    fields.append((field.withBytes { $0.array }, time))
                }
            }
            let buffer = ByteBuffer(capacity: payload.count)
            RDBEncoder(buffer, versionMax: RDBFormat.versionWritten).append(collection)
            DumpPayload.appendFooter(to: buffer)
            return (buffer.view.array, fields)
        } ?? nil
    }

    /// For a stream with state that needs a later RDB version: the key without that state. Otherwise nil.
    package func downgradingStream(to versionMax: UInt16) -> DumpedKey? {
        let isTooNew: Bool = [RDBType.streamListpacks4, .streamListpacks5].contains {
            $0.byte == payload.first && $0.version > versionMax
        }
        if !isTooNew { return nil }
        return withValue { value -> DumpedKey? in
            guard case .collection(let collection) = value, let stream = collection as? StreamValue,
                stream.rdbType(versionMax: .max).version > versionMax
            else { return nil }
            let buffer: ByteBuffer = ByteBuffer(capacity: payload.count)
            RDBEncoder(buffer, versionMax: versionMax).append(collection)
            DumpPayload.appendFooterForType(to: buffer)
            return DumpedKey(payload: buffer.view.array, expiryTime: expiryTime)
        } ?? nil
    }

    /// The sources of the libraries in a FUNCTION DUMP payload; nil if it can't be read.
    package static func libraries(in payload: [UInt8]) -> [[UInt8]]? {
        payload.withView { payload in
            guard let (body, _) = DumpPayload.open(payload) else { return nil }
            let reader = RDBReader(body)
            var sources: [[UInt8]] = []
            while reader.remaining > 0 {
                guard (try? reader.byte()) == RDBFormat.library, let source = try? reader.string() else { return nil }
                sources.append(source.array)
            }
            return sources
        }
    }
}

extension CommandWriter {
    /// Writes a RESTORE that replaces the key.
    func restore(_ name: [UInt8], _ payload: [UInt8], expiryTime: Int64?) {
        command(Words("RESTORE") + [name, Array("\(expiryTime ?? 0)".utf8), payload] + Words("ABSTTL", "REPLACE"))
    }
}
