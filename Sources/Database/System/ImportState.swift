import Base

/// The state of a live import (KV.IMPORT). While an import is active, user keys and hash fields don't expire, because only the
/// source knows whether a TTL was extended in time.
package struct ImportState: Equatable {
    package enum Phase: UInt8 {
        case inactive = 0
        case active = 1
        /// A command failed. The import is still active, but `note` holds the error instead of a position.
        case failed = 2
    }

    package static let noteBytesMax: Int = 64 << 10
    package static let supersededError: StaticString = "ERR another importer has taken over; nothing was executed"
    package static let inactiveError: StaticString = "ERR no import is active; nothing was executed"
    package static let failurePrefix: StaticString = "ERR the import failed at "
    private static let format: UInt8 = 1
    private static let headBytes: Int = 26

    package var phase: Phase = .inactive
    /// Counts KV.IMPORT BEGIN, so that a delayed BEGIN can't restart an import that has ended.
    package var generation: Int64 = 0
    /// The random number that identifies the current importer.
    package var importer: Int64 = 0
    /// The number of the importer's last applied batch.
    package var batch: Int64 = 0
    /// The importer's position in its source, which only the importer interprets.
    package var note: [UInt8] = []

    init() {}

    fileprivate init?(_ value: ByteView) {
        guard value.count >= ImportState.headBytes, value.count <= ImportState.headBytes + ImportState.noteBytesMax,
            value[0] == ImportState.format, let phase = Phase(rawValue: value[1])
        else { return nil }
        self.phase = phase
        generation = value.integer(at: 2, as: Int64.self)
        importer = value.integer(at: 10, as: Int64.self)
        batch = value.integer(at: 18, as: Int64.self)
        note = value.dropFirst(ImportState.headBytes).array
    }

    fileprivate func encoded() -> ByteBuffer {
        check(note.count <= ImportState.noteBytesMax, "an import's position is within its limit")
        let value: ByteBuffer = ByteBuffer(capacity: ImportState.headBytes + note.count)
        value.append(byte: ImportState.format)
        value.append(byte: phase.rawValue)
        for number in [generation, importer, batch] { value.append(integer: number) }
        value.append(note)
        return value
    }
}

extension Execution {
    package var importState: ImportState { systemValue(.importState, .empty).flatMap(ImportState.init) ?? ImportState() }

    package func setImportState(_ state: ImportState) {
        let value: ByteBuffer = state.encoded()
        withExtendedLifetime(value) { setSystemKey(.importState, .empty, value.view) }
        configuration.setExpirySuspended(state.phase != .inactive)
    }

    package var isImporting: Bool { configuration.isExpirySuspended }

    /// The time, in milliseconds since 1970, up to which user keys and hash fields have expired.
    @inline(__always) package var expiryCutoff: Int64 { configuration.isExpirySuspended ? 0 : nowMilliseconds }
}

/// A single system key, present once an import has begun.
struct ImportSystemTable: SystemTable {
    static let kind: SystemKeyKind = .importState

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && ImportState(value) != nil
    }

    static func index(_ execution: Execution) {
        execution.configuration.setExpirySuspended(execution.importState.phase != .inactive)
    }
}
