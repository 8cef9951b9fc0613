import Base
import Database

/// Records which log entry the node is applying, in memory that outlives the process: the driver maps a file there. The next start can then
/// tell that the process died in that entry, whether by a trap, an abort or the OOM killer's SIGKILL.
///
/// An ordinary entry costs two memory stores. Individual commands are recorded only for the entry in which the previous process
/// died, so a second crash identifies the command. No result depends on the marker, and it need not survive a power loss.
package struct ApplyMarker {
    /// The node has died more than once in the same entry.
    package struct CrashLoop: Equatable, Sendable {
        package let index: LogIndex
        package let crashes: UInt64
        /// Nil if the process died before or after the entry's commands, for example while removing expired keys.
        package let command: String?
    }

    /// The size of the mapped memory.
    package static let byteCount: Int = 4096

    /// The 64-bit words at the start of the memory. The command's text follows them.
    private enum Word: Int {
        /// The entry that is being applied; 0 between entries.
        case applying = 0
        /// The entry in which a process died last, until it is applied; otherwise 0.
        case suspect = 1
        case crashes = 2
        case textBytes = 3
    }

    private static let textOffset: Int = 32
    /// Leaves room for the rest of the log line.
    private static let textBytesMax: Int = 2048

    private let memory: UnsafeMutableRawPointer

    /// - Parameter memory: `byteCount` bytes, aligned to 8 and valid while the node runs. They are zeros, or the marker of an
    ///   earlier process.
    package init(memory: UnsafeMutableRawPointer) { self.memory = memory }

    /// It has the end of the memory, which the command's text doesn't reach.
    var crashHistory: CrashHistory { CrashHistory(memory: memory + (Self.byteCount - CrashHistory.byteCount)) }

    private subscript(word: Word) -> UInt64 {
        @inline(__always) get { memory.load(fromByteOffset: 8 * word.rawValue, as: UInt64.self) }
        @inline(__always) nonmutating set { memory.storeBytes(of: newValue, toByteOffset: 8 * word.rawValue, as: UInt64.self) }
    }

    /// Evaluates how the previous process ended. Call it once, before the node recovers.
    ///
    /// A single death in an entry is not reported: any `kill -9` of a busy node may hit one.
    package func noteStart() -> CrashLoop? {
        let index = self[.applying]
        if index == 0 { return nil }
        let crashes = index == self[.suspect] ? self[.crashes] &+ 1 : 1
        let text = ByteView(start: memory + Self.textOffset, count: min(Int(clamping: self[.textBytes]), Self.textBytesMax)).text
        self[.applying] = 0
        self[.suspect] = index
        self[.crashes] = crashes
        self[.textBytes] = 0
        return crashes < 2 ? nil : CrashLoop(index: LogIndex(index), crashes: crashes, command: text.isEmpty ? nil : text)
    }

    /// Call when the node begins or resumes an entry. Returns whether the caller must call `noteCommand` for each of its
    /// commands.
    @inline(__always)
    func enter(_ index: LogIndex) -> Bool {
        self[.applying] = index.rawValue
        return self[.suspect] == index.rawValue
    }

    /// Call when the node has applied the entry, or has suspended it to do other work.
    @inline(__always)
    func leave() { self[.applying] = 0 }

    /// Call when the suspect entry was applied without a crash.
    func clearSuspect() { self[.suspect] = 0 }

    /// Notes the command that `machine` is about to execute.
    @inline(never)
    func noteCommand(of machine: StateMachine) {
        let commands = machine.currentCommands
        guard let first = commands.first else { return }
        let list = commands.map(\.text).joined(separator: "; ")
        let origin = first.kind == .internal ? "an internal command" : "database \(first.database), from a client"
        let bytes = Array(list.utf8.prefix(Self.textBytesMax - 128))
        let text =
            (first.kind == .transaction ? Array("MULTI; ".utf8) : []) + bytes + Array(" (\(origin) of node \(first.node))".utf8)
        text.withView { (memory + Self.textOffset).copyMemory(from: $0.start, byteCount: $0.count) }
        self[.textBytes] = UInt64(text.count)
    }

    /// Call when the entry's commands have finished.
    func clearCommand() { self[.textBytes] = 0 }
}
