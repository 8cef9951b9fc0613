import Base
import RESP
import Structures

// Which locks a share has in common with other reads (docs/internals/cross-shard-commands.md).
extension Share {
    /// Like `locks`, for a share without watches. The tags that it only reads are shared.
    func locksWithSharedReads(_ execution: Execution) -> LockSet {
        var locks: LockSet = LockSet()
        for (position, name) in gatheredKeys.enumerated() {
            name.withView { key in
                // The home removes a key that has expired by its own clock, which is a write.
                let isShared: Bool =
                    !needs.isEmpty && needs[position].isOnlyRead
                    && !execution.databases.contains {
                        needs[position].readsTag ? $0.nextExpiryTime != nil : $0.count > 0 && $0.find(key)?.mayExpire == true
                    }
                let tag: UInt64 = LockSet.tag(of: key, execution)
                if isShared { locks.readTags.append(tag) } else { locks.tags.append(tag) }
            }
        }
        forEachCommand(execution.table) { locks.add($0, $1, isShared: execution.onlyReads($0, $1), execution) }
        locks.normalize()
        return locks
    }

    /// The value for `LockSet.sharedUntil`.
    func nextExpiryOfReadKeys(_ execution: Execution) -> Int64 {
        let arguments: Arguments = Arguments()
        var next: Int64 = .max
        for call in calls {
            call.read(into: arguments)
            guard let command = execution.table.command(for: arguments.views)?.takeUnretainedValue() else { continue }
            if command.mayUseUnnamedKeys {
                // There is no index by tag, so the first expiry in the shard stands for those of the tag.
                for keyspace in execution.databases { next = min(next, keyspace.nextExpiryTime ?? .max) }
                continue
            }
            if command.scope(of: arguments) != .read { continue }
            for index in command.routingKeys(in: arguments) {
                guard let entry = execution.keyspaces[call.database].find(arguments[index]) else { continue }
                let expiryTime: Int64 = entry.expiryTime ?? .max
                // A key that has expired already is absent for every read.
                if expiryTime <= execution.expiryCutoff { continue }
                next = min(next, expiryTime)
                if entry.hasFieldExpiries {
                    next = min(next, unsafeDowncast(entry.collection, to: HashValue.self).earliestFieldExpiryTime ?? .max)
                }
            }
        }
        return withExtendedLifetime(calls) { next }
    }
}

extension Command {
    /// Scripts and SORT may read other keys with the same hash tag, whose expiry times are not known in advance.
    var mayUseUnnamedKeys: Bool { runsScript || work == .sort }
}

extension Execution {
    /// Whether a command can't write, even if it runs later. FCALL may, because its function can be replaced meanwhile.
    func onlyReads(_ command: Command, _ arguments: Arguments) -> Bool {
        if !command.runsScript || arguments.count < 2 { return command.scope(of: arguments) == .read }
        if command.flags.contains(.readonly) { return true }
        let source: ByteView? =
            switch command.kind {
            case .eval: arguments[1]
            case .evalSHA: SHA1.hash(digits: arguments[1]).flatMap { script($0) }
            default: nil
            }
        var header: ScriptHeader = ScriptHeader()
        return source.map { ScriptHeader.read($0, into: &header) == nil && header.flags.contains(.noWrites) } ?? false
    }
}
