import Base
import RESP
import Structures

/// The rule of cluster version 7: while memory is tight, it rolls back a script that runs out of memory after it has removed data.
/// Later versions use a `Savepoint`.
///
/// It saves each key before the script first writes it, and holds the script's messages. A saved collection shares its pages with the
/// original. Every decision depends only on replicated state, so all replicas roll back the same scripts.
final class ScriptUndo {
    private struct SavedKey {
        let name: KeyName
        /// Nil if the key did not exist.
        let value: DetachedValue?
        var copiedPageBytes: Int = 0
    }

    private struct Message {
        let channel: [UInt8]
        let text: [UInt8]
        let isShard: Bool
        let isEvent: Bool
    }

    /// Below this working memory, scripts are recorded even if the nodes still accept writes.
    static var tightWorkBytes: Int { 64 << 20 }
    /// A longer string is saved only if it is deleted. Otherwise each script that sets a bit would copy the whole bitmap.
    private static let editedStringBytesMax: Int = 256 << 10
    /// What a saved key or a held message takes beyond its bytes.
    private static let overheadBytes: Int = 256
    /// A saved collection with this many removed elements is freed lazily.
    private static let lazyElementsMin: Int = 16 << 10

    /// `Execution.changes` and `MemoryBudget.charged` before the script's first call.
    private let changes: UInt64
    private let charged: Int
    /// The limit for the copies, the messages and the script's growth together.
    private let bytesMax: Int
    private let arguments: Arguments = Arguments()
    private var keys: [SavedKey] = []
    private var positions: [KeyName: Int] = [:]
    private var copiedBytes: Int = 0
    private var messages: [Message] = []
    private(set) var messageBytes: Int = 0
    /// False once the script's writes are final.
    private(set) var isRecording: Bool = true
    private var hasRemovedData: Bool = false
    private var isOutOfMemory: Bool = false

    init(_ execution: Execution) {
        let budget: MemoryBudget = execution.budget
        changes = execution.changes
        charged = budget.charged
        bytesMax = budget.limits.rollbackBytes(growthBytes: budget.nodeRemaining)
    }

    // MARK: recording

    /// Call before each command. If it can't be undone, the script continues without a rollback: refusing it might keep a queue full.
    func record(_ command: Command, _ views: Arguments.Views, _ execution: Execution) {
        if !isRecording { return }
        arguments.take(views, from: 0, count: views.count)
        if !saveKeys(of: command, execution) || !fits(execution) { commit(execution) }
    }

    func hold(_ channel: ByteView, _ text: ByteView, isShard: Bool, isEvent: Bool) {
        messages.append(Message(channel: channel.array, text: text.array, isShard: isShard, isEvent: isEvent))
        messageBytes += channel.count + text.count + ScriptUndo.overheadBytes
    }

    func noteOutOfMemory() { isOutOfMemory = true }

    /// A deleted string is credited to the budget, which offsets its copy.
    private func fits(_ execution: Execution) -> Bool {
        copiedBytes + messageBytes + execution.budget.charged - charged <= bytesMax
    }

    private func saveKeys(of command: Command, _ execution: Execution) -> Bool {
        // FLUSHDB, FLUSHALL and SWAPDB name no keys.
        if command.definition.keys.isEmpty { return !command.flags.contains(.write) }
        let writes: Bool = command.scope(of: arguments) == .write
        var databases: [Int] = [execution.database]
        // MOVE and COPY name a second database.
        if writes && command.definition.group == .generic && command.keyFlags.contains(.access) {
            for index in 1..<arguments.count {
                guard let number = parseInteger(arguments[index]), number >= 0, number < Execution.databases else { continue }
                if !databases.contains(Int(number)) { databases.append(Int(number)) }
            }
        }
        for (index, flags) in command.keysToAuthorize(in: arguments) where index < arguments.count {
            for database in databases {
                let entry: StoredKey? = execution.keyspaces[database].find(arguments[index])
                if !writes || flags.contains(.readOnly) {
                    // Even a read may remove an expired key. Its event is dropped in a rollback, so it must expire again.
                    guard let entry, !execution.isAlive(entry) else { continue }
                }
                let name: KeyName = KeyName(arguments[index], in: database)
                let deletes: Bool = flags.contains(.delete)
                guard let position = positions[name] ?? save(entry, as: name, isDeleted: deletes, execution) else { return false }
                guard let entry else { continue }
                // XREADGROUP deletes nothing, but its group doesn't deliver the entries again.
                if deletes || writes && command.access == .streams { hasRemovedData = true }
                if !entry.isString { countCopies(from: entry, at: position, by: command, isSource: deletes, execution) }
            }
        }
        return true
    }

    /// Returns the position in `keys`; nil if the copy would be too large.
    private func save(_ entry: StoredKey?, as name: KeyName, isDeleted: Bool, _ execution: Execution) -> Int? {
        let stringBytes: Int = entry.map { $0.isString ? $0.stringCount : 0 } ?? 0
        copiedBytes += name.bytes.count + stringBytes + ScriptUndo.overheadBytes
        guard isDeleted || stringBytes <= ScriptUndo.editedStringBytesMax, fits(execution) else { return nil }
        positions[name] = keys.count
        keys.append(SavedKey(name: name, value: entry.map { DetachedValue($0) }))
        return keys.count - 1
    }

    private func countCopies(from entry: StoredKey, at position: Int, by command: Command, isSource: Bool, _ execution: Execution)
    {
        let before: Int = keys[position].copiedPageBytes
        let after: Int = PageCopies.bytes(
            after: command, arguments, elements: execution.storedElementCount(of: entry), before: before)
        keys[position].copiedPageBytes = after
        copiedBytes += after - before
        // A moved element is not charged, but now stays in the saved list too.
        guard command.movesElement, isSource, let list = entry.collection as? ListValue else { return }
        copiedBytes += max(list.element(at: 0).estimatedBytes, list.element(at: list.count - 1).estimatedBytes)
    }

    // MARK: ending

    /// Makes the writes final, and publishes the messages.
    @inline(never)
    func commit(_ execution: Execution) {
        isRecording = false
        positions = [:]
        messageBytes = 0
        while let saved = keys.popLast() {
            guard case .collection(let old)? = saved.value?.content, old.elementsToFree >= ScriptUndo.lazyElementsMin else {
                continue
            }
            let entry: StoredKey? = saved.name.withKey { execution.keyspaces[saved.name.database].find($0) }
            let left: Int = entry.map { $0.isString ? 0 : $0.collection.elementsToFree } ?? 0
            if old.elementsToFree - left >= ScriptUndo.lazyElementsMin { execution.lazyFreeQueue.enqueueForFreeing(old) }
        }
        messages.reverse()
        while let message = messages.popLast() {
            message.channel.withView { channel in
                message.text.withView { _ = execution.publish(channel, $0, isShard: message.isShard, isEvent: message.isEvent) }
            }
        }
    }

    /// Call when the script has failed. Returns false if its writes stay.
    func rollBack(_ execution: Execution) -> Bool {
        guard isRecording, isOutOfMemory, hasRemovedData, execution.changes != changes else { return false }
        isRecording = false
        messages = []
        while let saved = keys.popLast() {
            let keyspace: Keyspace = execution.keyspaces[saved.name.database]
            saved.name.withKey { key in
                guard keyspace.find(key)?.hasChanged(since: changes) ?? (saved.value != nil) else { return }
                execution.replace(key, in: keyspace, with: saved.value)
                execution.noteChange(key, in: keyspace)
            }
        }
        execution.budget.charged = charged
        execution.onceCapture.noteRollback(changes: execution.changes - changes)
        return true
    }
}

extension StoredKey {
    /// Whether the value or its consumer groups were written after `Execution.changes` had this value.
    func hasChanged(since changes: UInt64) -> Bool {
        version > changes || type == .stream && unsafeDowncast(collection, to: StreamValue.self).metadataVersion > changes
    }
}

extension Execution {
    /// Call before each command of a script. The condition is the same for all calls of one script.
    @inline(__always)
    func willCallFromScript(_ command: Command, _ arguments: Arguments.Views, hasWritten: Bool) {
        if budget.workBytes < ScriptUndo.tightWorkBytes || scripting.memory.charged >= budget.nodeCeiling {
            recordScriptCall(command, arguments, hasWritten: hasWritten)
        }
    }

    @inline(never)
    private func recordScriptCall(_ command: Command, _ arguments: Arguments.Views, hasWritten: Bool) {
        // A `Gathering` undoes its commands itself.
        guard admitsWholeReplies, !isRead, shard?.gathering == nil else { return }
        scripting.memory.willCall(command)
        if clusterVersion >= .savepoints { return }
        if scripting.undo == nil && !hasWritten { scripting.undo = ScriptUndo(self) }
        guard let undo = scripting.undo else { return }
        undo.record(command, arguments, self)
    }

    @inline(never)
    func commitRecordedScript() {
        let undo: ScriptUndo? = scripting.undo.take()
        undo?.commit(self)
    }

    /// Replies with the error of the running script, or rolls the script back and says so.
    func failRecordedScript(with error: ByteView, _ reply: ReplyWriter) {
        guard let undo = scripting.undo, undo.rollBack(self) else { return reply.error(error) }
        scriptRanOutOfMemory()
        reply.error(text: ErrorText.scriptRolledBack(budget))
    }
}
