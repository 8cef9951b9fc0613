import Base
import Structures

// The format of a serialized state, used in state files and in each node's part of a distributed snapshot. Little-endian;
// "number" is LEB128, "signed" a zigzag number.
//
//     stream   magic (8 bytes), version (UInt32), blocks
//     block    count (UInt32), that many bytes, their hash seeded with the block's number (UInt64)
//
// The concatenated contents of the blocks are a sequence of items. An item may span blocks.
//
//     head     0x01, seed (UInt64), time, applied index, applied term, change counter, whether keys expire (byte);
//              parameters: count, each its name and value;
//              sessions: count, each its node, incarnation and last item number;
//              partly applied large commands: count, each its node, total size, bytes received and digest (two UInt64);
//              keyspaces (the databases, then the system keys): count, each its number of keys
//     piece    0x04, node, bytes: the next bytes of that node's partly applied command
//     select   0x02, database of the entries that follow
//     entry    0x80 + type (at most 7) + 8 if it has a TTL + form * 16, (the type as a byte, if it is 7 or more,) changes since its
//              version, (signed expiry time - time in ms,) key, value
//     end      0x03, number of keys, digest (two UInt64)
//
// Each key has one entry, in no particular order. "Bytes" means a length followed by the data. Elements of collections are bytes
// (count * 2) or integers (odd); each type's `ValueCoding` describes its values. Besides the content, the format stores the history-dependent
// layout that clients can observe: encodings (OBJECT ENCODING), list chunks and stream nodes. It does not store access times or
// the memory layout of hash tables and trees.
package enum StateFormat {
    static let magic: StaticString = "CORACLE\n"
    /// Incremented with every format change. Version 1 omitted some list nodes (`ListBuilderOfVersion1`); version 2 had no system
    /// keys.
    static let version: UInt32 = 3
    /// The readable versions: every one that a release has written.
    static let versionsRead: ClosedRange<UInt32> = 1...version
    /// The size of the magic and version before the first block.
    package static let prefixBytes = 12
    /// The target size of a block. The encoder checks it only between steps, so a block may be larger.
    static let blockBytes = 1 << 16
    /// The size of a block's length field.
    package static let blockHeaderBytes = 4
    /// The size of a block's hash.
    package static let blockTrailerBytes = 8
    /// The maximum block size. No key that a command can create needs a longer block.
    static let blockBytesMax = 1 << 30

    static let headerItem: UInt8 = 0x01
    static let selectItem: UInt8 = 0x02
    static let endItem: UInt8 = 0x03
    static let fragmentItem: UInt8 = 0x04
    static let entryItem: UInt8 = 0x80
    static let expiryBit: UInt8 = 8

    /// Appends the first byte of an entry, and its escaped type if it has one (since cluster version 8).
    @inline(__always)
    static func appendCode(_ type: ValueType, form: UInt8, hasExpiry: Bool, to output: ByteBuffer) {
        let code: UInt8 = entryItem | form << 4 | (hasExpiry ? expiryBit : 0)
        if type.rawValue < ValueType.escapeCode { return output.append(byte: code | type.rawValue) }
        output.append(byte: code | ValueType.escapeCode)
        output.append(byte: type.rawValue)
    }

    /// The hash that follows a block.
    package static func hash(_ block: ByteView, number: UInt64) -> UInt64 { Base.hash(block, seed: number ^ 0x53_7461_7465) }

    static func zigzag(_ value: Int64) -> UInt64 { UInt64(bitPattern: value << 1 ^ value >> 63) }
    static func unzigzag(_ value: UInt64) -> Int64 { Int64(bitPattern: value >> 1) ^ -Int64(bitPattern: value & 1) }
}

/// The encoding of a value, mostly as OBJECT ENCODING shows it. Raw values are part of the format.
enum StateForm {
    // Strings.
    static let plain: UInt8 = 0
    static let raw: UInt8 = 1
    static let integer: UInt8 = 2
    // Collections.
    static let packed: UInt8 = 0
    static let table: UInt8 = 1
    /// Sets of integers in one page.
    static let integers: UInt8 = 2
    /// Added to the form of a hash whose fields have TTLs.
    static let fieldExpiries: UInt8 = 2
    /// Added to the form of a stream with `StreamProducers`, and of one with released entries. Since cluster version 7.
    static let producers: UInt8 = 1
    static let releasedEntries: UInt8 = 2

    /// The highest valid form for a type.
    static func last(of type: ValueType) -> UInt8 { type.coding?.lastStateForm ?? integer }
}

/// Why and where loading a serialized state failed.
package struct StateFormatError: Error, Equatable, Sendable {
    package enum Reason: Equatable, Sendable {
        /// The magic bytes are wrong.
        case foreign
        /// This release does not know the format version.
        case unknownVersion(UInt32)
        /// A block has a wrong hash or length.
        case damaged
        /// The input ends too early.
        case truncated
        /// The content is invalid, for the given reason.
        case invalid(StaticString)
        /// The loaded state's digest differs from the stored one.
        case digestDiffers
        /// There are bytes after the end.
        case trailing

        package static func == (a: Reason, b: Reason) -> Bool { a.text == b.text }

        fileprivate var text: String {
            switch self {
            case .foreign: "it has no state header"
            case .unknownVersion(let version):
                "it has format version \(version), but this release reads only versions up to \(StateFormat.version)"
            case .damaged: "a block is damaged"
            case .truncated: "it is truncated"
            case .invalid(let what): "\(what)"
            case .digestDiffers: "the digest of the loaded data differs from the stored digest"
            case .trailing: "there are extra bytes after its end"
            }
        }
    }

    package var reason: Reason
    /// The byte offset of the block in which the error was found.
    package var offset: UInt64
    /// The number of keys loaded before the error.
    package var keys: Int

    /// One line for the operator.
    package var text: String { "state: \(reason.text) (at byte \(offset), after \(keys) keys)" }
}
