import Base
import Structures

/// Converts between the cursors of SCAN, HSCAN, SSCAN and ZSCAN and *positions*, which are the first 48 bits of a hash.
///
/// Before cluster version 5 a cursor is the position itself, with up to 15 digits. Lua's `tostring` and cjson keep only 14. So from
/// version 5 a page ends at a multiple of `positionStep`, and its cursor is a number from one narrow range. Every number outside that
/// range still means a position, so a scan can continue across the upgrade. The range is narrow because an older cursor that
/// happens to lie in it (one in 2^20) is misread.
enum ScanCursor {
    static var stepBits: UInt64 { ByteStringTable.alignedCursorBits }
    static var positionStep: UInt64 { 1 << stepBits }
    private static let shortBase: UInt64 = 90_000_000_000_000
    static let shortRange: Range<UInt64> = shortBase..<shortBase + Keyspace.positionEnd / positionStep
}

extension Execution {
    /// Whether pages of a scan must end at a multiple of `ScanCursor.positionStep`.
    package var alignsScans: Bool { clusterVersion >= .shortScanCursors }

    /// The position at which a client's cursor continues.
    package func scanPosition(ofCursor cursor: UInt64) -> UInt64 {
        guard alignsScans, ScanCursor.shortRange.contains(cursor) else { return cursor }
        return (cursor - ScanCursor.shortRange.lowerBound) << ScanCursor.stepBits
    }

    /// The cursor for the position at which a page ended; 0 at the end of the scan.
    package func scanCursor(at position: UInt64) -> UInt64 {
        guard alignsScans, position != 0 else { return position }
        check(position % ScanCursor.positionStep == 0, "a page of a scan ends at an aligned position")
        return ScanCursor.shortRange.lowerBound + (position >> ScanCursor.stepBits)
    }
}

extension Execution {
    /// Whether a page of SCAN that ends at `cursor` covers the key. This holds in every shard, because they share the hash seed.
    func isScanned(_ key: ByteView, before cursor: UInt64) -> Bool {
        cursor == 0 || Keyspace.position(system.hashOf(key)) < scanPosition(ofCursor: cursor)
    }
}
