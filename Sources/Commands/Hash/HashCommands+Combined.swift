import Base
import Database
import RESP
import Structures

// Commands that get or set fields and, in the same step, change their TTLs or delete them (Redis 8.0).
extension HashCommands {
    static let combinedDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "hgetdel", "key:k FIELDS (numfields:i field...)",
            arity: -5, [.write, .fast], [.hash], keys: [.key(1, [.readWrite, .access, .delete])], group: .hash, since: "8.0.0",
            complexity: "O(N) for N fields", summary: "Returns the values of fields and deletes the fields.", version: .fifth,
            body: .write(hgetdel, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "hgetex", "key:k [\(ArgumentSyntax.lifetime) | PERSIST] FIELDS (numfields:i field...)",
            arity: -5, [.write, .fast], [.hash], keys: [.key(1, [.readWrite, .access, .update])], group: .hash, since: "8.0.0",
            complexity: "O(log N) for each field, of N with a TTL",
            summary: "Returns the values of fields, and optionally sets or removes their TTLs.", version: .fifth,
            body: .write(hgetex, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "hsetex", "key:k [NX | XX] [FNX | FXX] [\(ArgumentSyntax.lifetime) | KEEPTTL] FIELDS (numfields:i (field value)...)",
            arity: -6, [.write, .denyOOM, .fast], [.hash], keys: [.key(1, [.readWrite, .update])], group: .hash, since: "8.0.0",
            complexity: "O(log N) for each field, of N with a TTL",
            summary: "Sets fields and their TTLs, optionally depending on whether the key or the fields exist.",
            traits: .reserves, version: .fifth,
            body: .write(hsetex, reply: .short, work: .argumentsAndReply)),
    ]

    private static func hgetdel(_ execution: Execution) {
        let key: ByteView = execution.arguments[1]
        let found: Execution.Found<HashValue> = execution.write(HashValue.self, at: key)
        if case .wrongType = found { return }
        guard let fields = fields(execution, at: 2, fieldCountError) else { return }
        var isChanged: Bool = false
        replyValues(of: fields, in: found, removes: true, execution) { hash, field in
            if !hash.remove(field, seed: execution.seed) { return }
            isChanged = true
            execution.noteField(field)
        }
        guard isChanged, case .value(let hash) = found else { return }
        execution.notify(.hash, "hdel", key)
        execution.changed(hash, at: key)
    }

    private static func hgetex(_ execution: Execution) {
        let key: ByteView = execution.arguments[1]
        let found: Execution.Found<HashValue> = execution.write(HashValue.self, at: key)
        if case .wrongType = found { return }
        guard let options = HashFieldOptions(execution, isSet: false) else { return }
        var event: StaticString?
        let removes: Bool = if case .at(let time)? = options.expiry { time <= execution.expiryCutoff } else { false }
        replyValues(of: options.fields, in: found, removes: removes, execution) { hash, field in
            switch options.expiry ?? .keep {
            case .keep: break
            case .remove:
                if !hash.removeExpiry(ofField: field) { return }
                event = "hpersist"
                execution.noteField(field)
            case .at(let time):
                // As in Redis, the command is never refused for lack of memory.
                if time > execution.expiryCutoff && hash.expiryTime(ofField: field) == nil {
                    execution.charge(bytes: expiryBytes(of: field))
                }
                event = expire(field, in: hash, at: time, execution)
            }
        }
        guard let event, case .value(let hash) = found else { return }
        execution.notify(.hash, event, key)
        execution.fieldExpiriesChanged(hash, at: key)
    }

    /// Replies with the values of the fields, and calls `change` for each existing field after its value was written.
    private static func replyValues(
        of fields: Range<Int>, in found: Execution.Found<HashValue>, removes: Bool, _ execution: Execution,
        change: (HashValue, ByteView) -> Void
    ) {
        if case .value(let hash) = found {
            let bytes: Int = fields.reduce(0) {
                $0 + (hash.value(of: execution.arguments[$1], seed: execution.seed)?.replyBytes ?? Execution.replyOverheadBytes)
            }
            guard execution.admitsReply(bytes: bytes, isOnlyCopy: removes) else { return }
        }
        execution.reply.array(fields.count)
        for index in fields {
            let field: ByteView = execution.arguments[index]
            guard case .value(let hash) = found, let value = hash.value(of: field, seed: execution.seed) else {
                execution.reply.null()
                continue
            }
            execution.reply.bulk(value)
            change(hash, field)
        }
    }

    private static func hsetex(_ execution: Execution) {
        let arguments: Arguments.Views = execution.arguments
        let key: ByteView = arguments[1]
        guard let options = HashFieldOptions(execution, isSet: true) else { return }
        var existing: HashValue?
        switch execution.write(HashValue.self, at: key) {
        case .wrongType: return
        case .absent: break
        case .value(let found): existing = found
        }
        if options.requiresKey == (existing == nil) { return execution.reply.integer(0) }
        let (seed, limits) = (execution.seed, execution.limits)
        let names: StrideTo<Int> = stride(from: options.fields.lowerBound, to: options.fields.upperBound, by: 2)
        if let required = options.requiresExisting {
            for index in names where (existing?.value(of: arguments[index], seed: seed) != nil) != required {
                return execution.reply.integer(0)
            }
        }
        if case .at? = options.expiry, !execution.reserve(names.reduce(0) { $0 + expiryBytes(of: arguments[$1]) }) { return }
        let hash: HashValue = existing ?? HashValue()
        hash.prepare(forBytes: options.fields.reduce(0) { max($0, arguments[$1].count) }, seed: seed, limits: limits)
        for index in names {
            _ = hash.set(
                arguments[index], to: arguments[index + 1], seed: seed, limits: limits, keepsExpiry: options.expiry == .keep)
        }
        store(hash, isNew: existing == nil, at: key, execution)
        for index in names { execution.noteField(arguments[index]) }
        execution.notify(.hash, "hset", key)
        if case .at(let time)? = options.expiry { expire(fieldsAt: names, at: time, execution) }
        execution.reply.integer(1)
    }

    private static func expire(fieldsAt names: StrideTo<Int>, at time: Int64, _ execution: Execution) {
        let key: ByteView = execution.arguments[1]
        guard case .value(let hash) = execution.write(HashValue.self, at: key) else {
            unreachable("a hash exists after its fields were set")
        }
        var event: StaticString = "hexpire"
        for index in names { event = expire(execution.arguments[index], in: hash, at: time, execution) }
        execution.notify(.hash, event, key)
        execution.fieldExpiriesChanged(hash, at: key)
    }

    /// Sets a field's expiry time, or deletes the field if that time has passed. Returns the name of the keyspace event.
    private static func expire(_ field: ByteView, in hash: HashValue, at time: Int64, _ execution: Execution) -> StaticString {
        execution.noteField(field)
        if time <= execution.expiryCutoff {
            _ = hash.remove(field, seed: execution.seed)
            return "hdel"
        }
        hash.setExpiry(time, ofField: field, seed: execution.seed, now: execution.expiryCutoff)
        return "hexpire"
    }

    /// The memory charge for a field's TTL. It equals what HEXPIRE is charged for the field's argument.
    private static func expiryBytes(of field: ByteView) -> Int { field.count + MemoryBudget.overheadBytes }
}
