import Base

/// A node's free disk space and the reserve that it needs. Peers exchange it in their keepalives.
struct DiskSpaceReport: Equatable {
    enum Level: UInt8, Comparable {
        case sufficient = 0
        /// The next state file may not fit, and without it the log keeps growing.
        case low = 1
        /// The log has no segment to write to.
        case exhausted = 2
        static func < (a: Level, b: Level) -> Bool { a.rawValue < b.rawValue }
    }

    var level: Level = .sufficient
    /// Free bytes of the file system.
    var free: UInt64 = 0
    /// This node's reserve, in bytes.
    var needed: UInt64 = 0
    /// Nodes that report the same file system share its space. 0 if unknown.
    var fileSystem: UInt64 = 0

    func encode(into buffer: ByteBuffer) {
        buffer.append(byte: level.rawValue)
        buffer.append(integer: free)
        buffer.append(integer: needed)
        buffer.append(integer: fileSystem)
    }

    init() {}

    init?(_ reader: inout ByteReader) {
        guard let level = reader.integer(UInt8.self).flatMap({ Level(rawValue: $0) }), let free = reader.integer(UInt64.self),
            let needed = reader.integer(UInt64.self), let fileSystem = reader.integer(UInt64.self)
        else { return nil }
        (self.level, self.free, self.needed, self.fileSystem) = (level, free, needed, fileSystem)
    }
}

/// Which writes are refused because disks are full.
enum RefusedWrites {
    case nothing
    /// Writes that may make the data grow.
    case growing
    case all
}
