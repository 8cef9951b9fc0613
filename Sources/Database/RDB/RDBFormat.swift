import Base

// The RDB format: how Redis serializes values in its files and in DUMP payloads.
//
// `RDBReader` reads numbers and strings from untrusted bytes. `ListpackReader`, `ZiplistReader`, `IntsetReader` and
// `ZipmapReader` read elements from the packed encodings. `RDBDecoder` builds values from them, and `RDBEncoder` writes values.
// `DumpPayload` frames the payloads of DUMP and RESTORE; `RDBFileReader` and `RDBFileWriter` handle whole files. This code does
// no I/O. It never traps on corrupt input, reads past its end, or uses much more memory than the input's size.
//
// Sources: the documentation of the RDB file format; rdb.h of Valkey 7.2 and 9 and of Redis 7.4, for the constants; and the
// output of Redis 5.0, 6.2, 7.0 and 8.2 and Valkey 8.1.

/// The constants of the RDB format.
package enum RDBFormat {
    /// The RDB version that Coracle writes: that of Redis 7.0, which Redis 7.0, 7.2 and Valkey can read.
    package static let versionWritten: UInt16 = 10
    /// The version of a value with hash field TTLs: that of Redis 7.4. Older servers reject it instead of silently dropping the
    /// TTLs.
    package static let versionWithFieldExpiries: UInt16 = 12
    /// The version of a stream with released entries, that of Redis 8.8. Idempotent ids need 13.
    package static let versionWrittenMax: UInt16 = 14
    /// The RDB versions that Coracle reads: those of Redis up to 8.12, and of Valkey up to 8.
    package static let versions = 1...17
    /// The versions of Valkey 9, whose format diverges from Redis's.
    package static let valkeyVersions = 80...81
    /// The longest string, compressed or not, in bytes (`proto-max-bulk-len`).
    package static let stringBytesMax = 512 << 20
    /// The maximum total decompressed size of one payload's strings, so that a small payload can't exhaust memory.
    package static let expandedBytesMax = 512 << 20

    /// The opcode before a function library's source, in files and in FUNCTION DUMP.
    package static let library: UInt8 = 245

    /// Whether a version is one of Valkey's own.
    static func isValkeySpecific(_ version: Int) -> Bool { version >= valkeyVersions.lowerBound }

    /// Whether Coracle can read values and files of this version.
    static func isRead(_ version: Int) -> Bool { versions.contains(version) || valkeyVersions.contains(version) }
}

/// Why RDB data is invalid.
package enum RDBError: Error, Equatable, Sendable {
    /// The input ends in the middle of a value or record.
    case truncated
    /// A length is not allowed here, or exceeds the remaining input.
    case invalidLength
    /// A string's encoding is unknown, or it does not decompress to its declared length.
    case invalidString
    /// A listpack, ziplist, intset or zipmap is damaged.
    case invalidPacking
    /// A member or field occurs twice.
    case duplicate
    /// A score is not a number.
    case invalidScore
    /// A collection without elements.
    case empty
    /// There are bytes after the value.
    case trailingBytes
    /// The value type is unknown or unsupported.
    case unsupportedType(UInt8)
    /// A size exceeds one of the limits in `RDBFormat`.
    case tooLarge
    /// A stream's parts contradict one another.
    case invalidStream
    /// A producer or one of its idempotent ids exceeds `StreamProducers.nameBytesMax`.
    case longIdempotentID
    /// A hash field's expiry time is out of range.
    case invalidExpiryTime
    /// A hash refers to a missing template, or has the wrong number of values for it.
    case invalidTemplate
    /// What is wrong with a JSON document, or which limit it exceeds.
    case invalidJSON(String)
    case unsupportedJSONVersion(Int)
    /// What is wrong with a Bloom filter, or which limit it exceeds.
    case invalidFilter(String)

    /// One line for the operator.
    package var text: String {
        switch self {
        case .truncated: "it ends in the middle of a value"
        case .invalidLength: "a length is invalid or exceeds the remaining data"
        case .invalidString: "a string is damaged"
        case .invalidPacking: "a packed collection is damaged"
        case .duplicate: "a member is duplicated"
        case .invalidScore: "a score is not a number"
        case .empty: "a collection has no elements"
        case .trailingBytes: "there are extra bytes after the value"
        case .unsupportedType(let type): "value type \(type) is not supported"
        case .tooLarge: "a string is longer than 512 MiB, or compressed strings expand beyond that limit"
        case .invalidStream: "a stream is inconsistent"
        case .longIdempotentID: "a stream's producer ID or idempotent ID is longer than 4096 bytes"
        case .invalidExpiryTime: "a hash field's expiry time is out of range"
        case .invalidTemplate: "a hash's field template is missing or does not match its values"
        case .invalidJSON(let problem): "a JSON document can't be read: \(problem)"
        case .invalidFilter(let problem): "a Bloom filter can't be read: \(problem)"
        case .unsupportedJSONVersion(let version):
            "a JSON document has encoding version \(version), but only 3 and 4 are supported; save it with a newer JSON module"
        }
    }
}
