import Base
import RESP

/// Why an RDB file can't be read.
package enum RDBFileError: Error, Equatable, Sendable {
    /// The magic bytes are wrong.
    case notAnRDBFile
    /// A version that `RDBFormat` does not support.
    case unsupportedVersion(Int)
    /// The data at this offset is corrupt. `key` is the key being read, if any.
    case damaged(RDBError, offset: Int, key: [UInt8]? = nil)
    /// The record at this offset has an unknown type byte.
    case unknownRecord(UInt8, offset: Int)
    /// The checksum at the end does not match.
    case wrongChecksum

    /// One line for the operator.
    package var text: String {
        switch self {
        case .notAnRDBFile: return "it is not an RDB file"
        case .unsupportedVersion(let version):
            let (redis, valkey) = (RDBFormat.versions, RDBFormat.valkeyVersions)
            return
                "it has RDB version \(version); the supported versions are \(redis.lowerBound) to \(redis.upperBound), and Valkey's "
                + "\(valkey.lowerBound) and \(valkey.upperBound)"
        case .damaged(let error, let offset, let key):
            let position = key.map { " in key \(RDBFileError.quoted($0))" } ?? ""
            return "it is damaged at byte \(offset)\(position): \(error.text)"
        case .unknownRecord(RDBType.modulePreRelease.byte, let offset):
            return
                "it has a module value at byte \(offset) in the Redis 4.0 release candidate format, which only the module can read"
        case .unknownRecord(let byte, let offset): return "it has a record of unknown kind \(byte) at byte \(offset)"
        case .wrongChecksum: return "it is damaged: its checksum is wrong"
        }
    }

    /// A name from a file, quoted and shortened for display.
    private static func quoted(_ name: [UInt8]) -> String {
        let text = ByteBuffer()
        name.withView { text.append(quoted: $0.slice(0, min($0.count, 100))) }
        return text.view.text
    }
}

/// Iterates over an RDB file. It returns values undecoded, and checks only their lengths.
package struct RDBFileReader {
    /// A key with its attributes.
    package struct Key {
        /// Valid until the next record is read.
        package var name: ByteView
        package var type: RDBType
        /// The value without its type. Valid until the next record is read.
        package var value: ByteView
        /// Whether `value` points into the file, and so stays valid as long as the file's bytes do.
        package var isValueInFile = true
        /// The size of the value with its strings decompressed.
        package var decompressedBytes: Int
        package var database: Int
        package var attributes: Attributes

        /// The encoding version of a JSON document; nil for any other value.
        package var jsonVersion: UInt64? { type == .module2 ? (try? RDBReader(value).number()).flatMap(JSONModule.version) : nil }
    }

    /// The attributes that precede a key.
    package struct Attributes {
        /// Milliseconds since 1970.
        package var expiryTime: Int64?
        /// Seconds since the key was last used.
        package var idleSeconds: UInt64?
        /// How often the key was used, on Redis's logarithmic LFU scale.
        package var frequency: UInt8?
        /// Whether a module has attached data to the key.
        package var hasModuleData = false
        /// Whether it is a set whose member TTLs were dropped.
        package var hadMemberExpiries = false
    }

    /// One record of the file.
    package enum Record {
        /// A metadata field of the file. Valid until the next record is read.
        case auxiliary(name: ByteView, value: ByteView)
        case key(Key)
        /// The source of a function library, valid until the next record is read. Nil for the format of the Redis 7.0 release
        /// candidates, in which the source doesn't name the library.
        case function(source: ByteView?)
        /// A module's auxiliary data, which belongs to no key. It is empty if it has only zeros, such as a count of 0 indexes.
        case moduleData(name: String, isEmpty: Bool)
        /// Cluster slots that the server was importing when it wrote the file. Some of their keys may be missing.
        case slotImport
        /// The end of the file. The checksum has been verified, if there is one and `comparesChecksum` is set.
        case end
    }

    /// The size of the magic and version.
    private static let headerBytes = 9
    /// The first version with a checksum.
    private static let checksumVersionMin = 5

    /// The RDB version in the file header.
    package let version: Int
    let view: ByteView
    let reader: RDBReader
    private var database = 0
    /// The attributes of the next key. Auxiliary fields may come between them and the key.
    private var attributes = Attributes()
    /// The hash templates read so far, by template number.
    var templates: [UInt64: HashTemplate] = [:]
    /// Holds the current key's value if the reader had to re-encode it.
    let ownValue = ByteBuffer()
    /// The current time in milliseconds since 1970. Set members that have expired by then are omitted.
    package var now = Int64.min
    private let comparesChecksum: Bool
    /// The checksum of the bytes before `end`. It advances with the keys, so that no call has to read a whole large file.
    private var checked: (sum: UInt64, end: Int) = (0, 0)

    /// Reads the file header.
    ///
    /// - Parameter comparesChecksum: false to skip the check, for example on a second pass over the file.
    package init(_ view: ByteView, comparesChecksum: Bool = true) throws(RDBFileError) {
        guard view.count >= RDBFileReader.headerBytes else { throw .notAnRDBFile }
        let isValkeySpecific = view.slice(0, 6).equals(ByteView("VALKEY"))
        guard isValkeySpecific || view.slice(0, 5).equals(ByteView("REDIS")) else { throw .notAnRDBFile }
        var version = 0
        for index in (isValkeySpecific ? 6 : 5)..<RDBFileReader.headerBytes {
            let digit = Int(view[index]) - 0x30
            guard digit >= 0 && digit <= 9 else { throw .notAnRDBFile }
            version = version * 10 + digit
        }
        guard (isValkeySpecific ? RDBFormat.valkeyVersions : RDBFormat.versions).contains(version) else {
            throw .unsupportedVersion(version)
        }
        self.version = version
        self.view = view
        self.comparesChecksum = comparesChecksum
        reader = RDBReader(view)
        _ = try? reader.bytes(RDBFileReader.headerBytes)
    }

    /// The number of bytes read so far.
    package var offset: Int { reader.offset }
    /// The number of unread bytes; after the end record, the trailing bytes.
    package var remaining: Int { reader.remaining }

    /// The next record.
    package mutating func next() throws(RDBFileError) -> Record {
        while true {
            let start = reader.offset
            reader.beginValue()
            var name: ByteView?
            do throws(RDBError) {
                let byte = try reader.byte()
                if let type = RDBType(byte: byte, version: version) { return .key(try key(type, &name)) }
                if let record = try record(byte, at: start) { return record }
            } catch {
                if case .unsupportedType(let byte) = error { throw .unknownRecord(byte, offset: start) }
                if error == .trailingBytes { throw .wrongChecksum }
                throw .damaged(error, offset: reader.offset, key: name?.array)
            }
        }
    }

    /// Reads a key. Sets `name` as soon as it is read, so that an error can report it.
    private mutating func key(_ type: RDBType, _ name: inout ByteView?) throws(RDBError) -> Key {
        let bytes = try reader.string()
        name = bytes
        var key = Key(name: bytes, type: type, value: .empty, decompressedBytes: 0, database: database, attributes: attributes)
        attributes = Attributes()
        let start = reader.offset
        if type == .hashTemplateReference || type == .hashTemplateListpackReference {
            try resolveTemplate(&key)
        } else if type == .setExpiries || type == .setListpackExpiries {
            try takeMembers(&key)
        } else {
            try reader.skipValue(type)
            key.value = reader.slice(from: start, to: reader.offset)
        }
        key.decompressedBytes = key.value.count + reader.decompressionGrowthBytes
        if comparesChecksum && reader.offset - checked.end >= 64 << 10 {
            checked = (checksum(upTo: reader.offset), reader.offset)
        }
        return key
    }

    /// Reads a record other than a key; nil if there is nothing to report.
    private mutating func record(_ byte: UInt8, at start: Int) throws(RDBError) -> Record? {
        let isValkeySpecific = RDBFormat.isValkeySpecific(version)
        switch byte {
        // From Redis's commercial edition: when a key was last used, and its slot.
        case 107 where !isValkeySpecific, 121 where !isValkeySpecific: _ = try reader.number()
        // Marks a key as never to be evicted. Coracle has no such flag.
        case 241 where !isValkeySpecific: break
        case 242 where !isValkeySpecific: try template()
        case 243 where isValkeySpecific:
            try reader.skipString()
            try reader.skipNumbers(2 * (try reader.count(bytesEach: 2)))
            return .slotImport
        case 243:
            // Module metadata attached to a key. Each class has a four-byte name and its parts.
            for _ in 0..<(try reader.count(bytesEach: 5)) {
                _ = try reader.bytes(4)
                try reader.skipModuleParts()
            }
            attributes.hasModuleData = true
        // Slot info: the number of keys in a cluster slot.
        case 244: try reader.skipNumbers(3)
        case RDBFormat.library: return .function(source: try reader.string())
        case 246:
            // A function from a Redis 7.0 release candidate: name, engine, optional description, and code.
            try reader.skipStrings(2)
            try reader.skipStrings(try reader.number() == 0 ? 1 : 2)
            return .function(source: nil)
        case 247: return try moduleData()
        case 248: attributes.idleSeconds = try reader.number()
        case 249: attributes.frequency = try reader.byte()
        case 250: return .auxiliary(name: try reader.string(), value: try reader.string())
        // A size hint: the database's number of keys, and its number of keys with a TTL.
        case 251: try reader.skipNumbers(2)
        case 252: attributes.expiryTime = try reader.integer(Int64.self)
        // An expiry time in seconds, as written before Redis 2.6.
        case 253: attributes.expiryTime = Int64(try reader.integer(Int32.self)) * 1000
        case 254:
            let number = try reader.number()
            guard number <= UInt64(Int32.max) else { throw .invalidLength }
            database = Int(number)
        case 255:
            if version >= RDBFileReader.checksumVersionMin { try compareChecksum(end: start + 1) }
            return .end
        default: throw .unsupportedType(byte)
        }
        return nil
    }

    private func moduleData() throws(RDBError) -> Record {
        let name = RDBFileReader.moduleName(try reader.number())
        // Skip the `when` field (an opcode and a number), then the module's data.
        try reader.skipNumbers(2)
        return .moduleData(name: name, isEmpty: try reader.skipModuleParts())
    }

    /// Verifies the checksum at the end of the file. A stored 0 means that the file has no checksum.
    private func compareChecksum(end: Int) throws(RDBError) {
        let sum = try reader.integer(UInt64.self)
        if sum == 0 || !comparesChecksum { return }
        // The caller turns this into `wrongChecksum`.
        if sum != checksum(upTo: end) { throw .trailingBytes }
    }

    private func checksum(upTo end: Int) -> UInt64 {
        CRC64.checksum(view.slice(checked.end, end - checked.end), continuing: checked.sum)
    }

    /// Decodes the type name from a module ID: nine characters of six bits each, above a ten-bit version.
    package static func moduleName(_ id: UInt64) -> String {
        let letters = Array("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_")
        return String(stride(from: 58, through: 10, by: -6).map { (shift: UInt64) in letters[Int(id >> shift & 0x3F)] })
    }

    /// The type name in the module ID at the start of `value`; nil if no ID can be read.
    package static func moduleName(of value: ByteView) -> String? {
        guard let id = try? RDBReader(value).number() else { return nil }
        return moduleName(id)
    }
}
