import Base
import Structures

/// The payload format of DUMP and RESTORE: type and value, then the RDB version (UInt16) and a checksum of everything before it
/// (CRC64), both little-endian.
package enum DumpPayload {
    /// The size of the version and checksum.
    package static let footerBytes = 10

    /// Appends the version and checksum to the type and value that `buffer` holds from `start` on.
    package static func appendFooter(to buffer: ByteBuffer, from start: Int = 0, version: UInt16 = RDBFormat.versionWritten) {
        buffer.append(integer: version)
        buffer.append(integer: CRC64.checksum(buffer.view.dropFirst(start)))
    }

    /// Appends the footer to a value that `RDBEncoder` has written, with the lowest version that has its type.
    package static func appendFooterForType(to buffer: ByteBuffer) {
        let type: RDBType? = RDBType(byte: buffer.view[0], version: Int(RDBFormat.versionWrittenMax))
        appendFooter(to: buffer, version: type?.version ?? RDBFormat.versionWritten)
    }

    /// Splits a payload into its body (type and value) and its version; nil if the checksum is wrong or the version is unknown.
    package static func open(_ payload: ByteView) -> (body: ByteView, version: UInt16)? {
        guard payload.count >= footerBytes else { return nil }
        let end = payload.count - footerBytes
        let version = payload.integer(at: end, as: UInt16.self)
        guard RDBFormat.isRead(max(Int(version), 1)),
            payload.integer(at: end + 2, as: UInt64.self) == CRC64.checksum(payload.slice(0, end + 2))
        else { return nil }
        return (payload.slice(0, end), version)
    }

    /// Decodes a value that fills the reader's input. A string may point into the reader, so keep the reader alive.
    ///
    /// - Parameter version: the payload's RDB version, which decides the meaning of some type bytes.
    package static func value(
        _ reader: RDBReader, version: UInt16 = RDBFormat.versionWithFieldExpiries, seed: UInt64, limits: CollectionLimits,
        isFirstRelease: Bool = false, clusterVersion: ClusterVersion = .newest
    ) throws(RDBError) -> RDBValue {
        let byte = try reader.byte()
        guard let type = RDBType(byte: byte, version: Int(version)) else { throw .unsupportedType(byte) }
        if isFirstRelease && !FirstReleaseRules.restores(type: byte) { throw .unsupportedType(byte) }
        let decoder = RDBDecoder(
            reader, seed: seed, limits: limits, isFirstRelease: isFirstRelease, clusterVersion: clusterVersion)
        let value = try decoder.value(type)
        if reader.remaining > 0 { throw .trailingBytes }
        return value
    }
}
