import Base
import Structures

/// Builds a state machine from a serialized state that arrives in chunks. The input is untrusted: the result is either a valid
/// state or an error with a position, and memory use is proportional to the bytes received.
///
/// The loader can also just verify a state. Then it needs only the memory of the largest element, whatever the state's size. If
/// there is no room for that, it checks only the hashes of the remaining blocks.
package final class StateLoader {
    private static let largeItemBytes: Int = 1 << 20

    private enum Progress { case prefix, blocks, skimming, ended, failed(StateFormatError) }
    private var progress = Progress.prefix
    private let table: CommandTable
    private let checksDigest: Bool
    /// True to build the state, false to only verify it.
    private let buildsState: Bool
    private let survey: StateSurvey?
    /// Limits the size of an element while verifying.
    private let account: MemoryAccount
    /// Received bytes that don't form a complete block yet.
    private let input = ByteBuffer()
    /// Bytes of verified blocks that don't form a complete item yet.
    private var items = ByteBuffer()
    /// The minimum size that `items` must reach before parsing is retried.
    private var wanted = 0
    /// The size and number of the blocks processed so far.
    private var offset: UInt64 = 0
    private var blocks: UInt64 = 0

    /// The format's version.
    private var version: UInt32 = 0
    /// Whether all input has been received.
    private(set) var isInputComplete = false
    private(set) var machine: StateMachine?
    /// From the header. Reading them through `machine` would retain it for every key.
    private var seed: UInt64 = 0
    private var changeCount: UInt64 = 0
    private var milliseconds: Int64 = 0
    private var keyspace: Keyspace?
    private var systemKeys: SystemKeyValidator?
    private(set) var database = 0
    /// The number of keys that the header declares for each database.
    private(set) var keys: [Int] = []
    /// The number of keys loaded so far into each database.
    private(set) var counts: [Int] = []
    /// The sum of the digests of the keys loaded so far, for each database.
    private(set) var digests: [Digest] = []
    /// The key whose value is being read.
    private(set) var open: (key: [UInt8], head: Head, builder: ValueBuilder)?
    /// The builder of `open`, unless that is a string.
    private var collectionBuilder: CollectionBuilder?

    /// The number of keys loaded so far.
    package private(set) var keysDone = 0
    /// The total number of keys; 0 until the header has been read.
    package private(set) var keysTotal = 0
    /// The digest of the loaded state, verified against the stored one; nil until the end.
    package private(set) var digest: Digest?

    /// Creates a loader.
    ///
    /// - Parameters:
    ///   - checksDigest: false only in tests that feed it synthetic states.
    ///   - buildsState: false to verify a state without building it.
    ///   - survey: is filled in while a state is verified.
    package init(
        table: CommandTable, checksDigest: Bool = true, buildsState: Bool = true, account: MemoryAccount = MemoryAccount(),
        survey: StateSurvey? = nil
    ) {
        self.survey = survey
        self.account = account
        self.table = table
        self.checksDigest = checksDigest
        self.buildsState = buildsState
    }

    // MARK: feeding

    /// Takes the next bytes, in the order in which `StateView.encode` appended them.
    ///
    /// After an error, every later call throws the same error.
    package func load(_ bytes: ByteView) throws(StateFormatError) {
        if case .failed(let error) = progress { throw error }
        input.append(bytes)
        do throws(StateFormatError) { try advance() } catch {
            progress = .failed(error)
            throw error
        }
    }

    /// Returns the state after all input has been loaded and the digest verified. In verify-only mode the state has no keys.
    package func finish() throws(StateFormatError) -> StateMachine {
        if case .blocks = progress, !items.isEmpty, !isInputComplete {
            // A version 1 list may have been waiting for more input to find its end.
            isInputComplete = true
            do throws(StateReadError) { items.consume(try read(items.view)) } catch { throw failure(error) }
        }
        if case .skimming = progress, input.isEmpty, items.count == 16 {
            digest = Digest(high: items.view.integer(at: 0, as: UInt64.self), low: items.view.integer(at: 8, as: UInt64.self))
            progress = .ended
        }
        switch progress {
        case .failed(let error): throw error
        case .ended:
            guard let machine else { throw error(.truncated) }
            self.machine = nil
            if systemKeys != nil {
                if exchange(&systemKeys, with: nil)?.finish() == false {
                    throw error(.invalid("a system key is incomplete or inconsistent with the others"))
                }
                machine.indexSystemKeys()
            }
            return machine
        case .prefix, .blocks, .skimming: throw error(.truncated)
        }
    }

    private func error(_ reason: StateFormatError.Reason) -> StateFormatError {
        StateFormatError(reason: reason, offset: offset, keys: keysDone)
    }

    private func failure(_ halt: StateReadError) -> StateFormatError {
        guard case .bad(let what) = halt else { return error(.truncated) }
        return error(what.utf8CodeUnitCount == 0 ? .digestDiffers : .invalid(what))
    }

    private func advance() throws(StateFormatError) {
        if case .prefix = progress {
            let magic = ByteView(StateFormat.magic)
            let known = min(input.count, magic.count)
            if !input.view.slice(0, known).equals(magic.slice(0, known)) { throw error(.foreign) }
            if input.count < StateFormat.prefixBytes { return }
            version = input.view.integer(at: magic.count, as: UInt32.self)
            if !StateFormat.versionsRead.contains(version) { throw error(.unknownVersion(version)) }
            input.consume(StateFormat.prefixBytes)
            offset = UInt64(StateFormat.prefixBytes)
            progress = .blocks
        }
        while try advanceBlock() {}
    }

    /// Processes the next block if it is complete.
    private func advanceBlock() throws(StateFormatError) -> Bool {
        if case .ended = progress {
            if !input.isEmpty { throw error(.trailing) }
            return false
        }
        if input.count < StateFormat.blockHeaderBytes { return false }
        let count = Int(input.view.integer(at: 0, as: UInt32.self))
        if count == 0 || count > StateFormat.blockBytesMax { throw error(.damaged) }
        let total = StateFormat.blockHeaderBytes + count + StateFormat.blockTrailerBytes
        if input.count < total { return false }
        let block = input.view.slice(StateFormat.blockHeaderBytes, count)
        let hash = input.view.integer(at: total - StateFormat.blockTrailerBytes, as: UInt64.self)
        if hash != StateFormat.hash(block, number: blocks) { throw error(.damaged) }
        do throws(StateReadError) { try take(block) } catch { throw failure(error) }
        input.consume(total)
        blocks += 1
        offset += UInt64(total)
        return true
    }

    /// Reads a block's items, and keeps an incomplete last item for the next block.
    private func take(_ block: ByteView) throws(StateReadError) {
        // The buffer and the builder each take a copy.
        if !buildsState && wanted > max(StateLoader.largeItemBytes, account.shareBytes / 2) { progress = .skimming }
        if case .skimming = progress {
            // The last block ends with the digest.
            items.removeAll()
            return items.append(block.dropFirst(max(0, block.count - 16)))
        }
        if items.isEmpty {
            let done = try read(block)
            items.append(block.dropFirst(done))
            return
        }
        // Doubling could allocate twice the size of a large element. Its size is trusted once a quarter has arrived.
        if wanted > StateLoader.largeItemBytes && items.count >= wanted / 4 && items.capacity < wanted + block.count {
            let larger: ByteBuffer = ByteBuffer(capacity: wanted + wanted / 8 + block.count)
            larger.append(items.view)
            items = larger
        }
        items.append(block)
        if items.count < wanted { return }
        items.consume(try read(items.view))
        if items.capacity > StateLoader.largeItemBytes && wanted <= StateLoader.largeItemBytes {
            let rest: ByteBuffer = exchange(&items, with: ByteBuffer())
            withExtendedLifetime(rest) { items.append(rest.view) }
        }
    }

    /// Reads the complete items in `view`; returns their size.
    private func read(_ view: ByteView) throws(StateReadError) -> Int {
        var reader = StateReader(view)
        do throws(StateReadError) {
            while !reader.isAtEnd {
                if case .ended = progress { throw .bad("there are items after the trailer") }
                try item(&reader)
                reader.commit()
            }
            wanted = 0
        } catch .needsInput(let bytes) {
            wanted = bytes
        } catch {
            throw error
        }
        return reader.start
    }

    // MARK: items

    private func item(_ reader: inout StateReader) throws(StateReadError) {
        if let open {
            if try open.builder.step(&reader) {
                self.open = nil
                try add(open.key, open.head, open.builder)
            }
            return
        }
        let code = try reader.byte()
        if code >= StateFormat.entryItem { return try entry(code, &reader) }
        switch code {
        case StateFormat.headerItem: try head(&reader)
        case StateFormat.selectItem:
            let number = try reader.count()
            guard let machine, number < keys.count else {
                throw .bad("a database number is out of range")
            }
            database = number
            keyspace = machine.execution.keyspaces[number]
        case StateFormat.fragmentItem:
            guard let node = UInt32(exactly: try reader.number()), let machine,
                machine.fragments.restore(of: NodeID(node), try reader.bytes(), keepsBytes: buildsState)
            else { throw .bad("a fragment belongs to no command, or is too long") }
        case StateFormat.endItem: try end(&reader)
        default: throw .bad("an item has an unknown kind")
        }
    }

    private func head(_ reader: inout StateReader) throws(StateReadError) {
        if machine != nil { throw .bad("the header is duplicated") }
        let created = StateMachine(seed: try reader.integer(UInt64.self), table: table, version: .first)
        created.time = WallTime(microseconds: try reader.integer(Int64.self))
        created.appliedIndex = LogIndex(try reader.integer(UInt64.self))
        created.appliedTerm = Term(try reader.integer(UInt64.self))
        created.execution.changeTracker.restore(count: try reader.integer(UInt64.self))
        created.execution.configuration.setActiveExpiry(try reader.byte() != 0)
        let numbers = [created.appliedIndex.rawValue, created.appliedTerm.rawValue, created.execution.changes]
        if created.time.microseconds < 0 || max(UInt64(created.time.microseconds), numbers.max() ?? 0) >= StateLoader.counterLimit
        {
            throw .bad("the header's time, index, term or change count is out of range")
        }
        try created.restoreParameters(&reader)
        try created.sessions.restore(&reader)
        try created.fragments.restore(&reader)
        let keyspaces = try reader.count()
        if keyspaces != Execution.databases + (version < 3 ? 0 : 1) { throw .bad("the header has the wrong number of databases") }
        keys = []
        keysTotal = 0
        for _ in 0..<keyspaces {
            keys.append(try reader.count(max: 1 << 48))
            keysTotal += keys[keys.count - 1]
        }
        digests = [Digest](repeating: Digest(), count: keys.count)
        counts = [Int](repeating: 0, count: keys.count)
        keyspace = created.execution.keyspaces[0]
        machine = created
        seed = created.seed
        changeCount = created.execution.changes
        milliseconds = created.time.milliseconds
        if buildsState || survey != nil { systemKeys = SystemKeyValidator(created.execution) }
    }

    /// Counters at or above this are rejected, so that they can't overflow later.
    static let counterLimit: UInt64 = 1 << 62

    private func end(_ reader: inout StateReader) throws(StateReadError) {
        let total = try reader.number()
        let digest = Digest(high: try reader.integer(UInt64.self), low: try reader.integer(UInt64.self))
        guard let machine else { throw .bad("the header is missing") }
        if total != UInt64(keysTotal) { throw .bad("the total key count does not match the keys that were loaded") }
        if !machine.fragments.completeRestore() { throw .bad("a command is missing fragments") }
        var combined = machine.headDigest
        for (number, count) in counts.enumerated() {
            if count != keys[number] { throw .bad("a database's key count does not match the keys that were loaded") }
            if number == Execution.databases && count == 0 { continue }
            var sum = digests[number]
            sum.append(UInt64(count))
            combined.append(sum)
        }
        // An empty message means a digest mismatch.
        if checksDigest && combined != digest { throw .bad("") }
        self.digest = combined
        progress = .ended
    }

    // MARK: entries

    /// An entry's header, without the key.
    struct Head {
        var type: ValueType
        var form: UInt8
        var version: UInt64
        var expiryTime: Int64?
    }

    @inline(__always)
    private func entry(_ code: UInt8, _ reader: inout StateReader) throws(StateReadError) {
        if counts.isEmpty { throw .bad("data precedes the header") }
        let type: ValueType = try reader.type(ofEntry: code)
        let changes = try reader.number()
        if changes >= changeCount { throw .bad("a key's change number is out of range") }
        var head = Head(type: type, form: code >> 4 & 7, version: changeCount - changes)
        if code & StateFormat.expiryBit != 0 {
            let expiryTime = milliseconds &+ (try reader.signed())
            if expiryTime < 0 { throw .bad("an expiry time is out of range") }
            head.expiryTime = expiryTime
        }
        let key = try reader.bytes()
        if type != .string {
            let builder: CollectionBuilder =
                version == 1 && type == .list && head.form == StateForm.table
                ? ListBuilderOfVersion1(self, seed: seed, buildsState: buildsState)
                : try type.builder(form: head.form, seed: seed, buildsState: buildsState)
            open = (key.array, head, builder)
            collectionBuilder = builder
            return
        }
        if !buildsState && survey?.keeps(key, in: database) != true { return try skipString(key, head, &reader) }
        guard let keyspace else { throw .bad("data precedes the header") }
        let entry: StoredKey
        var digest = self.digest(key, head)
        switch head.form {
        case StateForm.integer:
            let integer = try reader.signed()
            entry = allocate(key, head, flags: [.integer], capacity: StoredKey.byteCount(of: integer), in: keyspace)
            entry.integerField = integer
            digest.append(withDecimal(integer) { Digest($0, seed: seed) })
        case StateForm.plain, StateForm.raw:
            let count = try reader.count()
            let isLong = count > Digest.chunkBytes
            var ahead = reader
            let bytes = try ahead.bytes(isLong ? count / LongStringBuilder.trustDivisor : count)
            if count > Int(UInt32.max) { throw .bad("a string is too long") }
            entry = allocate(key, head, flags: head.form == StateForm.raw ? [.raw] : [], capacity: count, in: keyspace)
            entry.lengthField = count
            if isLong {
                open = (key.array, head, LongStringBuilder(seed: seed, entry: entry))
                return
            }
            reader = ahead
            entry.bytesStart.copyMemory(from: bytes.start, byteCount: bytes.count)
            digest.append(Digest(bytes, seed: seed))
        default: throw .bad("a value has an unknown encoding")
        }
        try insert(entry, digest, keyspace)
    }

    func digest(_ key: ByteView, _ head: Head) -> Digest {
        var digest: Digest = nameDigest(key, head)
        digest.append(head.version)
        return digest
    }

    @inline(__always)
    private func nameDigest(_ key: ByteView, _ head: Head) -> Digest {
        var digest: Digest = Digest(key, seed: seed)
        digest.append(UInt64(head.type.rawValue))
        digest.append(UInt64(bitPattern: head.expiryTime ?? -1))
        return digest
    }

    @inline(__always)
    private func allocate(_ key: ByteView, _ head: Head, flags: StoredKey.Flags, capacity: Int, in keyspace: Keyspace)
        -> StoredKey
    {
        var flags = flags
        if head.expiryTime != nil { flags.insert(.hasExpiry) }
        let usage: UInt32 = machine.map { KeyUsage.stamp(at: $0.time, policy: $0.execution.memory.policy) } ?? 0
        let entry = StoredKey.allocate(
            key: key, type: head.type, flags: flags, capacity: capacity, usage: usage, in: keyspace.slabs)
        entry.version = head.version
        if let expiryTime = head.expiryTime { entry.expiryField = expiryTime }
        return entry
    }

    @inline(__always)
    private func insert(_ entry: StoredKey, _ digest: Digest, _ keyspace: Keyspace) throws(StateReadError) {
        let hash = keyspace.hashOf(entry.key)
        let location = keyspace.locate(hash)
        if location.subtable.find(entry.key, tag: location.tag) >= 0 || counts[database] == keys[database] {
            LazyFreeQueue.free(entry)
            throw .bad("a key is duplicated, or a database has more keys than declared")
        }
        keyspace.insert(entry, hash: hash)
        if database == Execution.databases { systemKeys?.take(entry) }
        count(digest)
    }

    @inline(__always)
    private func count(_ digest: Digest) {
        digests[database].add(digest)
        counts[database] += 1
        keysDone += 1
    }

    /// Counts a key in verify-only mode. Duplicate keys are left to the digest check.
    @inline(__always)
    private func skip(_ name: Digest, _ head: Head, value: Digest) throws(StateReadError) {
        if counts[database] == keys[database] { throw .bad("a database has more keys than declared") }
        survey?.add(name: name, value: value, in: database)
        var digest: Digest = name
        digest.append(head.version)
        digest.append(value)
        count(digest)
    }

    /// Reads a string in verify-only mode, a long one in chunks.
    private func skipString(_ key: ByteView, _ head: Head, _ reader: inout StateReader) throws(StateReadError) {
        let value: Digest
        switch head.form {
        case StateForm.integer:
            let integer = try reader.signed()
            value = withDecimal(integer) { Digest($0, seed: seed) }
        case StateForm.plain, StateForm.raw:
            let bytes = try reader.count()
            if bytes > Digest.chunkBytes {
                open = (key.array, head, StringSkipper(seed: seed, bytes: bytes))
                return
            }
            value = Digest(try reader.bytes(bytes), seed: seed)
        default: throw .bad("a value has an unknown encoding")
        }
        try skip(nameDigest(key, head), head, value: value)
    }

    private func add(_ key: [UInt8], _ head: Head, _ builder: ValueBuilder) throws(StateReadError) {
        guard let keyspace else { throw .bad("data precedes the header") }
        let collectionBuilder: CollectionBuilder? = self.collectionBuilder.take()
        let string: StoredKey? = head.type == .string ? (builder as? LongStringBuilder)?.takeEntry() : nil
        if !buildsState && string == nil { return try skip(key.withView { nameDigest($0, head) }, head, value: builder.digest) }
        var digest = key.withView { self.digest($0, head) }
        digest.append(builder.digest)
        if let string { return try insert(string, digest, keyspace) }
        guard let value = collectionBuilder?.finish() else { unreachable("a value is a string or a collection") }
        let object: ValueObject = value
        let entry = key.withView { allocate($0, head, flags: [], capacity: value.entryCapacity, in: keyspace) }
        entry.setObject(Unmanaged.passRetained(object))
        value.entry = entry
        try insert(entry, digest, keyspace)
        if let page = value.detachPageIfBare() {
            value.entry = nil
            if let byteCount = PageImage.byteCount(of: page) {
                entry.setImage(of: page, byteCount: byteCount)
                page.release()
            } else {
                entry.setBarePage(page)
            }
            Unmanaged.passUnretained(object).release()
        }
        keyspace.accountMoved(entry)
        if head.type == .hash && head.form & StateForm.fieldExpiries != 0 {
            keyspace.fieldExpiriesChanged(entry)
            keyspace.open.close()
        }
    }
}
