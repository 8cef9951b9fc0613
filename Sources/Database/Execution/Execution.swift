import Base
import RESP

/// The context of a command's body: its arguments, its reply, the selected database, and the time and random numbers of its log
/// entry. A state machine reuses one instance for all commands.
///
/// References to objects that outlive the command (the command, the selected keyspace, the arguments) are unmanaged, because
/// counting them took a third of the time of a short command.
///
/// A body validates everything first. It either replies with an error and changes nothing, or does all of its work.
@usableFromInline package final class Execution {
    /// The number of databases.
    package static let databases = 16

    /// The command's arguments; the name is at 0, and a subcommand's at 1.
    package internal(set) var arguments: Arguments.Views
    /// Where the reply goes (or is dropped, on nodes that don't have the connection).
    package internal(set) var reply: ReplyWriter
    /// The command that is carried out.
    package internal(set) unowned(unsafe) var command: Command
    /// The selected database.
    private var selected: Unmanaged<Keyspace>
    /// The seed of all hashes.
    package let seed: UInt64
    /// Its number.
    @usableFromInline package internal(set) var database = 0
    /// All databases by number, and after them the keyspace of the system records.
    package internal(set) var keyspaces: [Keyspace]
    /// The state machine's time: of the entry, or for a read of the last entry applied. What is due by it is gone.
    package internal(set) var now = WallTime(microseconds: 0)
    /// The time that remaining lifetimes are reckoned from: `now`, or later for a read.
    package var observedTime = WallTime(microseconds: 0)
    /// The time that TIME reports.
    package var clock: CommandClock = CommandClock()
    /// Random numbers of the entry's seed (for a read: of the reading node's).
    package var random = RandomGenerator(seed: 0)
    /// When collections leave their small form: configuration that is part of the replicated state.
    package var limits = CollectionLimits()
    /// `maxmemory` and eviction, and how much the data may still grow. Replicated.
    package internal(set) var memory: MemoryParameters = MemoryParameters() {
        didSet { usage.follow(memory) }
    }
    package internal(set) var budget: MemoryBudget = MemoryBudget()
    /// Whether the running script has `allow-oom` or has written already.
    var scriptIgnoresMaxmemory: Bool = false
    /// What the calls of the running script keep in memory until it ends.
    var scriptHeldBytes: Int = 0
    /// Commands refused with `OOM`. Unlike `statistics`, no client resets it.
    var memoryRefusalCount: UInt64 = 0
    /// How many of `changes` only cached a script. Meaningful only as a difference within one item.
    var scriptCacheChanges: UInt64 = 0
    package let usage: KeyUsage = KeyUsage()
    /// Whether only reading is allowed.
    package internal(set) var isRead = false
    /// Whether a read notes that the key is used; not for a connection that said CLIENT NO-TOUCH. The node's own.
    package var notesUse = true
    /// Changes made to keys since the state began; the newest key version.
    package internal(set) var changes: UInt64 = 0
    /// This node's figures for INFO.
    package var statistics = DatabaseStatistics()
    /// Whether the end of an entry removes keys that are due (DEBUG SET-ACTIVE-EXPIRE). Replicated.
    package var removesExpiredKeys = true
    /// The item of the log that is carried out.
    package internal(set) var item = StateMachine.Item()
    /// Whether the command at work may wait for data: not within another one, and not when it is tried again.
    var mayWait = false
    /// Whether the command that was carried out last waits.
    var isWaiting = false
    /// Who is to hear of changed keys (`noteChange`).
    var observers: Observers = []
    @inline(__always) var isObserved: Bool { observers.rawValue != 0 }
    var audit: ChangeAudit?
    /// The entry of the log that is carried out.
    package var entryIndex = LogIndex.zero
    /// Its `CommandBatch` format.
    var entryFormat: UInt8 = CommandBatch.version
    /// Who waits for data.
    package let waiters: WaitingLines
    /// What was taken out for clients that have not got it yet.
    let handovers = Handovers()
    /// A command that waits is tried again; whether it found nothing.
    package var isTriedAgain = false
    var waitsOn = false
    /// The number of what the command that was carried out last hands over to its client; 0 for nothing.
    var handover: UInt64 = 0
    /// Words of the waiting command at work, and of a handover.
    let waitingWords = ByteBuffer(capacity: 256)
    let waitingArguments = Arguments()
    let handoverWords = ByteBuffer(capacity: 256)
    /// Which keys clients watch.
    let watches: WatchTable
    /// The key of a watch's record.
    let watchName = ByteBuffer(capacity: 64)
    /// The replies that KV.ONCE repeats.
    var onceWindow = OnceWindow()
    var userOnceWindows: UserOnceWindows = UserOnceWindows()
    var onceLimits = OnceLimits()
    /// Words and reply of the command that is carried out once.
    let onceArguments = Arguments()
    let onceReply = ByteBuffer(capacity: 64)
    var onceForm = OnceForm.shaped
    var onceAtWork: OnceID?
    var isOnceAtWork: Bool { onceAtWork != nil }
    /// Which keyspace events are wanted (`notify-keyspace-events`). Replicated.
    @usableFromInline package var notified: KeyspaceEventKinds = []
    /// Those of the command at work.
    @usableFromInline package let events = KeyspaceEvents()
    /// Scripts that EVALSHA finds, and what runs them.
    package var scripts = ScriptShelf()
    package internal(set) var scriptRunner: (any ScriptRunner)?
    /// What a script may take. Replicated.
    package var scriptLimits = ScriptLimits()
    /// Instructions that scripts may go on for before they are suspended. The node's own: no result depends on it.
    package var scriptSlice = Int.max
    package var scriptMeter = ScriptMeter()
    /// What the log says of the script at work.
    package var scriptOrders = ScriptOrders()
    /// A script stands still in the middle of its work, and with it all that follows it, innermost first.
    package var isSuspended = false
    var continuations: [() -> Void] = []
    /// What other clients are to be told.
    package let deliveries = Deliveries()
    /// Who listens to what.
    package var subscriptions: SubscriptionIndex
    /// Which messages are kept for subscribers that come back.
    var history: MessageHistory
    /// Replicated.
    package var historyLimits = HistoryLimits()
    let historyRecord = ByteBuffer(capacity: 64)
    /// Who can come back, where those who are gone have been, and what the runs with such clients have got.
    var listenerNames = ListenerNames()
    var namedSubscriptions: NamedSubscriptions = NamedSubscriptions()
    var departureCount = 0
    var listeningRuns: [NodeID: ListeningRun] = [:]
    let returnName = ByteBuffer(capacity: 64)
    /// Which channels' messages do not go through the log. Replicated.
    var volatilePatterns: [[UInt8]] = []
    /// By which names clients of Sentinel know the cluster.
    var sentinelNames = SentinelNames.first
    package var access: AccessState
    /// The key of the subscription's record that is looked for.
    let subscriptionName = ByteBuffer(capacity: 64)
    /// The key of the system record that is looked for.
    let recordName = ByteBuffer(capacity: 64)
    let sequenceName = ByteBuffer(capacity: 16)
    /// Counts of HyperLogLogs that this node need not work out again. Not replicated.
    package var hyperLogLogCounts = HyperLogLogCounts()
    /// For texts of numbers and other short-lived bytes.
    package let scratch = ByteBuffer()
    /// The table that commands were resolved with.
    package internal(set) var table: CommandTable
    /// By which rules the log is carried out.
    package internal(set) var clusterVersion = ClusterVersion.newest
    /// Before the first command.
    private let noArguments = Arguments()
    /// What was dropped and is freed in steps.
    package let graveyard = Graveyard()
    /// Small collections that the command at work has opened.
    let open = OpenValues()
    /// Records of the state that are open.
    let records = OpenRecords()
    /// The same two, for the end of every command, where they are not counted.
    private let openReference: Unmanaged<OpenValues>
    private let recordsReference: Unmanaged<OpenRecords>

    init(seed: UInt64, table: CommandTable) {
        var keyspaces: [Keyspace] = []
        for identity in 0...Execution.databases {
            keyspaces.append(
                Keyspace(seed: seed, identity: identity, graveyard: graveyard, open: open, records: records, usage: usage))
        }
        self.keyspaces = keyspaces
        openReference = Unmanaged.passUnretained(open)
        recordsReference = Unmanaged.passUnretained(records)
        self.seed = seed
        subscriptions = SubscriptionIndex(seed: seed)
        history = MessageHistory(seed: seed)
        waiters = WaitingLines(seed: seed)
        self.table = table
        access = AccessState(table)
        watches = WatchTable(seed: seed)
        selected = Unmanaged.passUnretained(keyspaces[0])
        arguments = noArguments.views
        reply = ReplyWriter(scratch, discards: true)
        command = table.commands[0]
    }

    /// `now` in milliseconds since 1970.
    @inline(__always)
    package var nowMilliseconds: Int64 { now.milliseconds }

    /// Selects a database.
    @inline(__always)
    package func select(_ number: Int) {
        if number == database { return }
        database = number
        selectAgain()
    }

    /// Refreshes the selected keyspace after SWAPDB.
    func selectAgain() { selected = Unmanaged.passUnretained(keyspaces[database]) }

    /// The numbered databases, without the system keyspace.
    package var databases: ArraySlice<Keyspace> { keyspaces.prefix(Execution.databases) }

    /// The keyspace of the system keys.
    var system: Keyspace { keyspaces[Execution.databases] }

    /// The selected database.
    @inline(__always)
    package var keyspace: Keyspace { selected._withUnsafeGuaranteedRef { $0 } }

    /// Ends a command: publishes its keyspace events, informs open point-in-time views, and closes the values that it opened.
    @inline(__always)
    func endCommand() {
        if !notified.isEmpty { publishEvents() }
        recordsReference._withUnsafeGuaranteedRef { $0.endCommand() }
        openReference._withUnsafeGuaranteedRef { $0.close() }
    }

    // MARK: looking up

    /// Looks up a key for reading. Nil if the key is absent or expired. Counts a hit or a miss.
    @inline(__always)
    package func lookupRead(_ key: ByteView) -> StoredKey? {
        guard let entry = selected._withUnsafeGuaranteedRef({ $0.find(key) }), isAlive(entry) else {
            statistics.misses &+= 1
            notify(.missed, "keymiss", key)
            return nil
        }
        statistics.hits &+= 1
        if notesUse { noteUse(entry) }
        return entry
    }

    /// Records an access to a key, even under CLIENT NO-TOUCH (TOUCH).
    @inline(__always)
    package func noteUse(_ entry: StoredKey) {
        if memory.policy == .noEviction { entry.usage = KeyUsage.second(observedTime) } else { countUse(entry) }
    }

    @inline(never)
    private func countUse(_ entry: StoredKey) {
        usage.countRead(entry, in: database, seed: seed, at: observedTime, isLocal: isRead)
    }

    /// As `lookupRead(_:)`, without recording the access (EXISTS, TYPE, TTL, …).
    package func lookupUntouched(_ key: ByteView) -> StoredKey? {
        guard let entry = peek(key) else {
            statistics.misses &+= 1
            notify(.missed, "keymiss", key)
            return nil
        }
        statistics.hits &+= 1
        return entry
    }

    /// Looks up a key without counting a hit or miss and without recording the access (OBJECT, MEMORY, …).
    package func peek(_ key: ByteView) -> StoredKey? {
        guard let entry = selected._withUnsafeGuaranteedRef({ $0.find(key) }), isAlive(entry) else { return nil }
        return entry
    }

    /// Looks up a key that is about to be changed. Removes it if it has expired.
    @inline(__always)
    package func lookupWrite(_ key: ByteView) -> StoredKey? {
        guard let entry = selected._withUnsafeGuaranteedRef({ $0.find(key) }) else { return nil }
        if !entry.mayExpire || isStillAlive(entry) { return entry }
        removeDue(key, in: keyspace)
        return nil
    }

    /// As `lookupWrite(_:)`, in another database.
    package func lookupWrite(_ key: ByteView, in keyspace: Keyspace) -> StoredKey? {
        guard let entry = keyspace.find(key) else { return nil }
        if isAlive(entry) { return entry }
        removeDue(key, in: keyspace)
        return nil
    }

    /// Looks up a source key of a command that may run as a read, or through the log because it stores its result.
    package func lookupSource(_ key: ByteView) -> StoredKey? {
        if isRead { return lookupRead(key) }
        if let entry = lookupWrite(key) { return entry }
        notify(.missed, "keymiss", key)
        return nil
    }

    /// Publishes a `keymiss` event in a place where cluster version 1 did not.
    package func noteMiss(_ key: ByteView) { if clusterVersion >= .second { notify(.missed, "keymiss", key) } }

    @inline(never)
    private func removeDue(_ key: ByteView, in keyspace: Keyspace) {
        check(!isRead, "a read removes nothing")
        expire(key, in: keyspace)
    }

    /// Whether an entry has not expired.
    @inlinable @inline(__always)
    package func isAlive(_ entry: StoredKey) -> Bool { !entry.mayExpire || isStillAlive(entry) }

    @usableFromInline func isStillAlive(_ entry: StoredKey) -> Bool {
        if let deadline = entry.deadline, deadline <= now.milliseconds { return false }
        if !entry.hasFieldDeadlines { return true }
        // From here on the hash hides its expired fields.
        let hash = unsafeDowncast(entry.collection, to: HashValue.self)
        hash.show(at: now.milliseconds)
        return hash.count > 0
    }

    /// The number of unexpired keys in the selected database. Takes time proportional to the expired keys that are not yet
    /// removed.
    package func countOfLiving() -> Int {
        var due = keyspace.heap.countDue(by: now.milliseconds)
        keyspace.forEachHash(dueBy: now.milliseconds) { key in
            guard let entry = keyspace.find(key) else { return }
            if let deadline = entry.deadline, deadline <= now.milliseconds { return }
            if !isAlive(entry) { due += 1 }
        }
        check(due <= keyspace.count, "only keys that are stored are due")
        return keyspace.count - due
    }

    /// What `read` and `write` found.
    package enum Found<Value> {
        case value(Value)
        case absent
        /// The key holds another type. The error has been replied.
        case wrongType
    }

    /// Opens the collection at a key for reading.
    package func read<Value: CollectionValue>(_ type: Value.Type, at key: ByteView) -> Found<Value> {
        guard let entry = lookupRead(key) else { return .absent }
        if !entry.holds(type.type) {
            wrongType()
            return .wrongType
        }
        return .value(selected._withUnsafeGuaranteedRef { unsafeDowncast($0.open(entry), to: type) })
    }

    /// The content of the set at a key, without opening it. Valid until the next change.
    @inline(__always)
    package func readSet(at key: ByteView) -> Found<SetContent> {
        guard let entry = lookupRead(key) else { return .absent }
        if !entry.holds(.set) {
            wrongType()
            return .wrongType
        }
        return .value(SetContent(of: entry))
    }

    /// The number of elements in the collection at a key.
    package func readCount(_ type: ValueType, at key: ByteView) -> Found<Int> {
        guard let entry = lookupRead(key) else { return .absent }
        if !entry.holds(type) {
            wrongType()
            return .wrongType
        }
        return .value(entry.elementCount)
    }

    /// Opens the collection at a key for changing in place. Call `changed(_:at:)` after a change.
    package func write<Value: CollectionValue>(_ type: Value.Type, at key: ByteView) -> Found<Value> {
        guard let entry = lookupWrite(key) else { return .absent }
        if !entry.holds(type.type) {
            wrongType()
            return .wrongType
        }
        let value = selected._withUnsafeGuaranteedRef { keyspace in
            let value = unsafeDowncast(keyspace.open(entry), to: type)
            keyspace.announce(entry, value)
            return value
        }
        return .value(value)
    }

    /// Combines `write(_:at:)` and `changed(_:at:)` without reference counting, which took a fifth of a short command. `body`
    /// returns whether it changed the collection. The key is deleted if it becomes empty. Returns false if the key is absent.
    @inline(__always)
    package func change<Value: CollectionValue>(_ type: Value.Type, at key: ByteView, _ body: (Value) -> Bool) -> Bool {
        guard let entry = lookupWrite(key) else { return false }
        if !entry.holds(type.type) {
            wrongType()
            return true
        }
        // Nil: nothing was changed.
        let isEmpty: Bool? = selected._withUnsafeGuaranteedRef { keyspace in
            keyspace.openUncounted(entry)._withUnsafeGuaranteedRef { collection in
                let value = unsafeDowncast(collection, to: type)
                keyspace.announce(entry, value)
                if !body(value) { return nil }
                if value.count == 0 && !value.staysEmpty { return true }
                let stamp = stamp()
                keyspace.changed(entry, value, stamp: stamp)
                return false
            }
        }
        guard let isEmpty else { return true }
        if isEmpty {
            _ = stamp()
            keyspace.remove(key)
            notify(.generic, "del", key)
        }
        noteChange(key)
        return true
    }

    /// Replies that a key holds a value of another type.
    package func wrongType() {
        reply.error("WRONGTYPE Operation against a key holding the wrong kind of value")
    }

    /// Replies with Redis's generic syntax error.
    package func syntaxError() { reply.error("ERR syntax error") }

    /// Replies that an argument is not an integer.
    package func notInteger() { reply.error("ERR value is not an integer or out of range") }

    /// Replies that an argument or a value is not a floating-point number.
    package func notFloat() { reply.error("ERR value is not a valid float") }

    /// Replies that a TTL or expiry time is out of range.
    package func invalidExpireTime() { reply.error(text: "ERR invalid expire time in '\(command.fullName)' command") }

    /// Replies with the error for a wrong number of arguments, where the arity alone can't detect it.
    package func wrongArgumentCount() { CommandTable.wrongArgumentCount(command, reply) }

    // MARK: changing

    /// Counts a change and returns the version and usage to store with it.
    @inline(__always)
    func stamp() -> ChangeStamp {
        check(!isRead, "a read changes nothing")
        changes += 1
        return ChangeStamp(version: changes, usage: usageStamp)
    }

    /// The last result of `stamp`.
    private var lastStamp: ChangeStamp { ChangeStamp(version: changes, usage: usageStamp) }

    /// Sets a string, replacing any value.
    @inline(__always)
    package func setString(
        _ key: ByteView, _ value: ByteView, form: StringForm = .encoded, deadline: DeadlineChange = .none
    ) {
        notifySetting(key)
        let stamp = stamp()
        credit(selected._withUnsafeGuaranteedRef { $0.setString(key, value, form: form, deadline: deadline, stamp: stamp) })
        noteChange(key)
    }

    /// The plain form for SET and MSET. Default arguments would each cost a call from another module.
    package func setString(_ key: ByteView, _ value: ByteView) { setString(key, value, form: .encoded, deadline: .none) }

    /// Sets a string of `byteCount` bytes, all of which `fill` writes. `fill` may read the old value.
    package func setString(_ key: ByteView, byteCount: Int, _ fill: (UnsafeMutableRawBufferPointer) -> Void) {
        notifySetting(key)
        keyspace.setString(key, byteCount: byteCount, stamp: stamp(), fill)
        noteChange(key)
    }

    /// Sets a string to an integer's text.
    package func setInteger(_ key: ByteView, _ value: Int64, deadline: DeadlineChange = .keep) {
        notifySetting(key)
        let stamp = stamp()
        credit(selected._withUnsafeGuaranteedRef { $0.setInteger(key, value, deadline: deadline, stamp: stamp) })
        noteChange(key)
    }

    /// Sets a collection, replacing any value.
    package func setCollection(_ key: ByteView, _ value: CollectionValue, deadline: DeadlineChange = .none) {
        notifySetting(key)
        charge(bytes: 4 * MemoryBudget.overheadBytes)
        keyspace.setCollection(key, value, deadline: deadline, stamp: stamp())
        noteChange(key)
    }

    /// Records that a collection was changed in place. Deletes the key if the collection is empty.
    package func changed(_ value: CollectionValue, at key: ByteView) {
        guard let entry = value.entry else {
            unreachable("a changed collection is in the keyspace")
        }
        check(entry.key.equals(key), "the changed collection is the key's")
        if value.count == 0 && !value.staysEmpty {
            _ = stamp()
            keyspace.remove(key)
            notify(.generic, "del", key)
        } else {
            let stamp = stamp()
            selected._withUnsafeGuaranteedRef { $0.changed(entry, value, stamp: stamp) }
        }
        noteChange(key)
    }

    /// Records a change to a collection's metadata (the consumer groups of a stream). WATCH does not see it.
    package func changedAside(_ value: CollectionValue, at key: ByteView) {
        guard let entry = value.entry, entry.key.equals(key) else {
            unreachable("a changed collection is in the keyspace")
        }
        let stamp = stamp()
        selected._withUnsafeGuaranteedRef { $0.changedAside(entry, value, stamp: stamp) }
    }

    /// As `changed(_:at:)`, after expiry times of hash fields were set or removed.
    package func fieldDeadlinesChanged(_ hash: HashValue, at key: ByteView) {
        if let entry = hash.entry { keyspace.fieldDeadlinesChanged(entry) }
        changed(hash, at: key)
    }

    /// Deletes a key. False if it was absent or expired.
    @discardableResult
    package func delete(_ key: ByteView) -> Bool {
        guard let entry = lookupWrite(key) else { return false }
        credit(entry.creditBytes)
        _ = stamp()
        noteChange(key)
        notify(.generic, "del", key)
        return keyspace.remove(key)
    }

    /// Sets or removes the expiry time (milliseconds since 1970) of an existing key.
    package func setDeadline(_ key: ByteView, _ deadline: Int64?) {
        keyspace.setDeadline(key, deadline, stamp: stamp())
        noteChange(key)
    }

    /// Resizes a string to `byteCount` bytes, keeping its prefix and expiry time, and returns its bytes for writing. New bytes
    /// are zero. The key must be absent or hold an unexpired string. The result is valid until the next change.
    ///
    /// - Parameter entry: the result of `lookupWrite`, with no change since.
    /// - Parameter isChange: false if only the encoding changes.
    package func mutableString(
        _ key: ByteView, entry: StoredKey?, byteCount: Int, isChange: Bool = true
    ) -> UnsafeMutableRawBufferPointer {
        if isChange || clusterVersion < .second { noteChange(key) }
        if entry == nil { notify(.new, "new", key) }
        if let entry {
            let stamp = stamp()
            let bytes = selected._withUnsafeGuaranteedRef { $0.mutableString(entry, byteCount: byteCount, stamp: stamp) }
            if let bytes { return bytes }
        }
        return keyspace.mutableString(key, byteCount: byteCount, stamp: entry == nil ? stamp() : lastStamp)
    }

    /// The database with this number, or nil.
    package func keyspace(at number: Int64) -> Keyspace? {
        number >= 0 && number < Int64(Execution.databases) ? keyspaces[Int(number)] : nil
    }

    @inline(__always) private var usageStamp: UInt32 { KeyUsage.stamp(at: observedTime, policy: memory.policy) }

    // MARK: strings

    /// The bytes of a string entry. An integer's text is made in a scratch buffer: valid until the next call of this
    /// function, or the next change.
    package func text(of entry: StoredKey) -> ByteView {
        guard let integer = entry.integer else { return entry.bytes }
        scratch.removeAll()
        scratch.append(decimal: integer)
        return scratch.view
    }

    /// Replies with a string entry as a bulk string.
    @inline(__always)
    package func replyString(_ entry: StoredKey) {
        if let integer = entry.integer { reply.bulk(decimal: integer) } else { reply.bulk(entry.bytes) }
    }
}
