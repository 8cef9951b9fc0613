import Base
import Database
import Storage

/// Encodes a state machine as a state file, in slices. A slice can exceed the caller's byte budget by about one chunk of a value.
/// For tools and simulations; a running node uses `StateFileSaver`.
package struct StateFileStream {
    /// Bytes of the file produced so far.
    package private(set) var byteCount = 0
    /// The keys that were encoded, without system keys. Valid once the file is complete.
    package var keyCount: Int { record.keysDone - systemKeys }
    private let systemKeys: Int
    private let record: StateView
    private var writer: StateFileWriter
    private var isFinished = false
    private let scratch = ByteBuffer(capacity: 1 << 16)

    /// Starts a file from a point-in-time view, so the state may keep changing. Returns nil if too many views are open.
    package init?(_ machine: StateMachine, name: FileName, header: StateFileHeader) {
        check(
            header.index == machine.appliedIndex && header.term == machine.appliedTerm,
            "a state file's header has the state's index and term")
        guard let record = machine.openView() else { return nil }
        self.record = record
        systemKeys = machine.storedSystemKeyCount
        writer = StateFileWriter(name: name, header: header)
    }

    /// The next disk operations, in order: `extend`s, and finally `publish`. Empty when the file is complete.
    package mutating func next(budgetBytes: Int = 1 << 20) -> [DiskOperation.Action] {
        if isFinished { return [] }
        var actions: [DiskOperation.Action] = []
        while actions.isEmpty, !writer.isFinished {
            scratch.removeAll(keeping: 1 << 20)
            let isComplete = record.encode(into: scratch, budgetBytes: budgetBytes)
            writer.append(scratch.view, to: .database)
            if isComplete { writer.finish() }
            actions += writer.takeOperations()
        }
        byteCount = writer.byteCount
        if writer.isFinished {
            actions.append(writer.publish)
            isFinished = true
        }
        return actions
    }
}
