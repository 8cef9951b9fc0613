import Base
import RESP

/// Users as system keys, keyed by name. There are none until a user is first set; from then on `default` has one too.
///
///     UInt64 id | varint rules | for each: varint length, bytes
struct UserSystemTable: SystemTable {
    static let kind = SystemKeyKind.user
    private var ids: Set<UInt64> = []

    mutating func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        guard let user = UserSystemTable.user(key, value, state.table) else { return false }
        // A higher id would be given to a later user again.
        let lastID: UInt64 = state.shard?.lastUserID ?? state.changes
        return user.id <= lastID && (user.id == 0) == (user.name == User.defaultName) && ids.insert(user.id).inserted
    }

    var fits: Bool { ids.isEmpty || ids.contains(0) }

    static func index(_ execution: Execution) {
        execution.forEachSystemKey(kind) { key, value, _ in
            guard let user = user(key, value, execution.table) else { unreachable("a stored user can be decoded") }
            execution.access.insert(user)
        }
    }

    static func value(of user: User) -> ByteBuffer {
        let (value, words) = (ByteBuffer(), user.rules.words)
        value.append(integer: user.id)
        value.append(words: words)
        return value
    }

    static func user(_ key: ByteView, _ value: ByteView, _ table: CommandTable) -> User? {
        var reader = ByteReader(value)
        let (words, context) = (Arguments(), Rules.Context(table: table))
        guard let id = reader.integer(UInt64.self), StoredArguments.read(&reader, into: words) else { return nil }
        var rules = UserRules(context)
        do {
            try Rules.checkName(key.array)
            for index in 0..<words.count { try rules.apply(words[index].array, context) }
        } catch {
            return nil
        }
        return User(id: id, name: key.array, rules, table)
    }
}
