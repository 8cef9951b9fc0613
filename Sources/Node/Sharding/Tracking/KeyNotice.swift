import Base
import Database

/// The payload of a `keyInterests` frame from a guest, or of a `keyChanges` frame from a leader.
///
///     UInt64 attachment id | UInt8 `Flags` | UInt64 prefix version | for each key or prefix: UInt32 length, bytes
struct KeyNotice {
    struct Flags: OptionSet {
        let rawValue: UInt8

        /// From a guest: the names replace its prefixes. Otherwise they are keys whose next change it wants to learn.
        static let prefixes: Flags = Flags(rawValue: 1)
        /// From a guest: it needs no more changes. From a leader: any key may have changed.
        static let reset: Flags = Flags(rawValue: 2)
        /// From a leader: `ScriptReport`s take the place of the names.
        static let scriptReports: Flags = Flags(rawValue: 4)

        /// From a guest: what it wants to know about the calls of its scripts from now on.
        var wants: ScriptCalls.Wants { ScriptCalls.Wants(rawValue: rawValue >> 4) }
        func adding(_ wants: ScriptCalls.Wants) -> Flags { Flags(rawValue: rawValue | wants.rawValue << 4) }
    }

    /// Longer keys are not followed, and longer prefixes are cut.
    static let keyBytesMax: Int = 16 << 10
    static let prefixBytesMax: Int = 256
    /// A frame's names take at most this much, and one more key.
    static let namesBytesMax: Int = 4 << 20

    let attachID: UInt64
    var flags: Flags = []
    /// `KeyTracker.prefixChanges` of the guest's last prefixes. The leader repeats it once they are in effect.
    var prefixVersion: UInt64 = 0
    /// Valid as long as the bytes that they were taken from.
    var names: ByteView = .empty

    static func append(_ name: ByteView, to names: ByteBuffer) { names.appendWithLength { names.append(name) } }

    func encode(into output: ByteBuffer) {
        output.append(integer: attachID)
        output.append(byte: flags.rawValue)
        output.append(integer: prefixVersion)
        output.append(names)
    }

    /// Returns false at the first malformed name.
    func forEachName(_ body: (ByteView) -> Void) -> Bool {
        var reader: ByteReader = ByteReader(names)
        while reader.remaining > 0 {
            guard let length = reader.integer(UInt32.self), length <= KeyNotice.keyBytesMax, let name = reader.bytes(Int(length))
            else { return false }
            body(name)
        }
        return true
    }
}

extension KeyNotice {
    init?(_ payload: ByteView) {
        var reader: ByteReader = ByteReader(payload)
        guard let id = reader.integer(UInt64.self), let flags = reader.integer(UInt8.self),
            let version = reader.integer(UInt64.self)
        else { return nil }
        self.init(attachID: id, flags: Flags(rawValue: flags), prefixVersion: version, names: payload.dropFirst(reader.offset))
    }
}

/// A call of a guest's script, as the leader reports it.
///
///     UInt64 connection | UInt8 the database of a MONITOR line, or 255 for a key that was read | UInt32 length, bytes
struct ScriptReport {
    private static let readCode: UInt8 = 255

    let connection: UInt64
    /// Nil if the bytes are a key.
    let database: Int?
    let bytes: ByteView

    func append(to output: ByteBuffer) {
        output.append(integer: connection)
        output.append(byte: database.map { UInt8($0) } ?? ScriptReport.readCode)
        KeyNotice.append(bytes, to: output)
    }
}

extension ScriptReport {
    init?(_ reader: inout ByteReader) {
        guard let connection = reader.integer(UInt64.self), let code = reader.integer(UInt8.self),
            code == ScriptReport.readCode || code < Execution.databases, let length = reader.integer(UInt32.self),
            let bytes = reader.bytes(Int(length))
        else { return nil }
        self.init(connection: connection, database: code == ScriptReport.readCode ? nil : Int(code), bytes: bytes)
    }
}
