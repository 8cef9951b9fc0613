import Base

/// The documents of one definition, and for each field the documents that have a value.
///
/// A write only notes its key. `catchUp` reads those keys later, and all others once.
final class Index {
    private enum Build {
        /// It needs no notes yet.
        case waiting
        case scanning(cursor: UInt64)
        case complete
    }

    /// Beyond this and the size of the documents, the notes are not worth keeping.
    private static let noteBytesMax: Int = 16 << 20

    private let reader: DocumentReader
    private let keys: PostingKeys
    private var build: Build = .waiting
    /// The work of the first scan so far.
    private var scanSteps: Int = 0
    /// The keys that may have changed (varint length, bytes).
    private let notes: ByteBuffer = ByteBuffer()
    private var noteCount: Int = 0
    /// A moving average of the work for a changed document.
    private var stepsPerDocument: Int?
    /// The keys whose documents depend on the time.
    private var unsettled: Set<[UInt8]> = []

    /// By number. The index owns their memory.
    private var documents: [Document?] = []
    private var freeNumbers: [UInt32] = []
    /// For each number, the last `visit` that has passed it on.
    private var marks: [UInt64] = []
    private var visit: UInt64 = 0
    /// By the hash of the key.
    private let numbers: Postings = Postings()
    private let postings: [Postings]
    /// All have the key 0.
    private let invalid: Postings = Postings()
    private let indexedFields: [(position: Int, kind: Field.Kind)]
    /// The old and the new keys of the field that is being changed.
    private var removed: [UInt64] = []
    private var added: [UInt64] = []
    private var documentBytes: Int = 0
    private var postingBytes: Int = 0
    private(set) var counts: DocumentCounts = DocumentCounts()

    init(_ definition: IndexDefinition, seed: UInt64) {
        reader = DocumentReader(definition)
        keys = PostingKeys(hasher: SeededHash(seed: seed))
        postings = definition.fields.map { _ in Postings() }
        indexedFields = definition.fields.enumerated().filter { $1.isIndexed }.map { ($0, $1.kind) }
    }

    deinit { for document in documents { document?.start.deallocate() } }

    var memoryBytes: Int {
        documentBytes + postingBytes + numbers.memoryBytes + invalid.memoryBytes + notes.capacity
            + 16 * Index.capacity(for: documents.count) + 4 * Index.capacity(for: freeNumbers.count)
    }

    /// An array's own `capacity` depends on which block the allocator had free, and so differs between equal runs.
    private static func capacity(for count: Int) -> Int { count == 0 ? 0 : 1 << (Int.bitWidth - (count - 1).leadingZeroBitCount) }

    // MARK: following the keys

    var isCurrent: Bool { if case .complete = build { notes.isEmpty } else { false } }

    var hasNotes: Bool { noteCount > 0 }

    /// Whether reading the noted keys would hold up a query noticeably.
    var isBehind: Bool { noteCount > 0 && (stepsPerDocument ?? .max) > SearchLimits.briefStepsMax / noteCount }

    /// Nil once all keys have been read.
    var cursor: UInt64? {
        switch build {
        case .waiting: 0
        case .scanning(let cursor): cursor
        case .complete: nil
        }
    }

    /// An estimate of the work that the first scan has left.
    func stepsToBuild(_ source: some DocumentSource) -> Double {
        guard let done = cursor.map(source.fraction), done > 0 else { return 0 }
        return Double(scanSteps) * (1 - done) / done
    }

    /// Takes a key that the definition covers. Returns false if so many notes wait that the index should be built anew.
    func note(_ key: ByteView) -> Bool {
        if case .waiting = build { return true }
        notes.append(word: key)
        noteCount += 1
        return notes.count <= max(Index.noteBytesMax, documentBytes)
    }

    /// Call before a query.
    func noteExpiredFields(_ source: some DocumentSource) {
        for key in unsettled.ordered(by: { $0.lexicographicallyPrecedes($1) }) { _ = key.withView(note) }
        if reader.definition.isJSON { return }
        source.forEachHashWithExpiredFields { key in
            if reader.definition.covers(key) && !unsettled.contains(key.array) { _ = note(key) }
        }
    }

    /// Reads one noted key, or the next few of the first scan.
    func catchUp(_ source: some DocumentSource, _ meter: WorkMeter) {
        var pending: ByteReader = ByteReader(notes.view)
        if let key = pending.word() {
            refresh(key, source, meter)
            notes.consume(pending.offset)
            noteCount -= 1
            if notes.isEmpty { notes.removeAll() }
        } else if let cursor {
            let before: Int = meter.steps
            let next: UInt64 = source.scan(for: reader.definition, from: cursor, meter) { refresh($0, source, meter) }
            scanSteps += meter.steps - before
            build = next == 0 ? .complete : .scanning(cursor: next)
        }
    }

    private func refresh(_ key: ByteView, _ source: some DocumentSource, _ meter: WorkMeter) {
        meter.add(40)
        let hash: UInt64 = keys.hasher.hash(key)
        let found: UInt32? = number(of: key, hash: hash)
        let old: Document? = found.flatMap { documents[Int($0)] }
        let record: Record? = source.record(at: key, isJSON: reader.definition.isJSON)
        if let version = record?.version, version != 0, version == old?.version { return }
        if old?.version == 0 { unsettled.remove(key.array) }
        if let record, record.version == nil { unsettled.insert(key.array) }
        guard let number = found ?? (record == nil ? nil : addNumber(hash)) else { return }
        let before: Int = meter.steps
        replace(number, with: record.map { reader.read($0, at: key, meter) }, meter)
        let steps: Int = 40 + meter.steps - before
        stepsPerDocument = stepsPerDocument.map { (7 * $0 + steps) / 8 } ?? steps
        if record != nil { return }
        numbers.remove(hash, number)
        freeNumbers.append(number)
    }

    private func number(of key: ByteView, hash: UInt64) -> UInt32? {
        var found: UInt32?
        try? numbers.forEach(in: hash...hash) { if documents[Int($0)]?.key.equals(key) == true { found = $0 } }
        return found
    }

    private func addNumber(_ hash: UInt64) -> UInt32 {
        let number: UInt32 = freeNumbers.popLast() ?? UInt32(documents.count)
        if number == documents.count {
            documents.append(nil)
            marks.append(0)
        }
        numbers.insert(hash, number)
        return number
    }

    private func replace(_ number: UInt32, with new: Document?, _ meter: WorkMeter) {
        let old: Document? = documents[Int(number)]
        for (position, kind) in indexedFields {
            let before: ByteReader? = old.flatMap { $0.isValid ? $0.values(of: position) : nil }
            let after: ByteReader? = new.flatMap { $0.isValid ? $0.values(of: position) : nil }
            if let before, let after, before.view.equals(after.view) { continue }
            let set: Postings = postings[position]
            collect(before, kind, into: &removed)
            collect(after, kind, into: &added)
            postingBytes -= set.memoryBytes
            // An edited text keeps most of its words.
            var next: Int = 0
            for key in removed {
                while next < added.count && added[next] < key {
                    set.insert(added[next], number)
                    next += 1
                }
                if next < added.count && added[next] == key { next += 1 } else { set.remove(key, number) }
            }
            for position in next..<added.count { set.insert(added[position], number) }
            postingBytes += set.memoryBytes
            meter.add(30 * (removed.count + added.count))
        }
        if old?.isValid == false { invalid.remove(0, number) }
        if new?.isValid == false { invalid.insert(0, number) }
        if let old { free(old) }
        documents[Int(number)] = new.map { document in
            let copy: UnsafeMutableRawPointer = .allocate(byteCount: document.bytes.count, alignment: 8)
            copy.copyMemory(from: document.start, byteCount: document.bytes.count)
            counts.add(document, times: 1)
            documentBytes += document.bytes.count + 16
            return Document(start: copy)
        }
    }

    /// Gives the keys of a field's postings in order, each once.
    private func collect(_ values: ByteReader?, _ kind: Field.Kind, into found: inout [UInt64]) {
        found.removeAll(keepingCapacity: found.capacity < 4096)
        if let values { keys.forEachKey(of: kind, values) { found.append($0) } }
        if found.count < 2 { return }
        found.sort()
        var kept: Int = 1
        for position in 1..<found.count where found[position] != found[kept - 1] {
            found[kept] = found[position]
            kept += 1
        }
        found.removeLast(found.count - kept)
    }

    private func free(_ document: Document) {
        counts.add(document, times: -1)
        documentBytes -= document.bytes.count + 16
        document.start.deallocate()
    }

    /// Frees a part of an index that is no longer used. Returns false once nothing is left.
    func discard(_ meter: WorkMeter) -> Bool {
        meter.add(8)
        if let last = documents.popLast() {
            if let last { free(last) }
            return true
        }
        return numbers.discardLeaf() || invalid.discardLeaf() || postings.contains { $0.discardLeaf() }
    }

    // MARK: reading

    func forEachInvalidDocument(_ body: (Document) throws(SearchError) -> Void) throws(SearchError) {
        try invalid.forEach(in: 0...0) { (number: UInt32) throws(SearchError) in
            if let document = documents[Int(number)] { try body(document) }
        }
    }

    func document(at key: ByteView) -> Document? { number(of: key, hash: keys.hasher.hash(key)).flatMap { documents[Int($0)] } }

    /// Calls `body` once with each document that may match, and with all for a node that has no spans.
    func forEachCandidate(
        for node: Query.Node, in query: Query, _ meter: WorkMeter, _ body: (Document) throws(SearchError) -> Void
    ) throws(SearchError) {
        func estimate(_ span: PostingKeys.Span) -> Int {
            meter.add(40)
            return meter.isExhausted ? 0 : postings[span.field].estimate(span.keys)
        }
        guard let spans = keys.spans(for: node, in: query, estimate: estimate) else {
            for number in documents.indices {
                if number + 1 < documents.count, let next = documents[number + 1] { prefetch(next.start, lines: 8) }
                if let document = documents[number] { try body(document) }
            }
            return
        }
        visit += 1
        for span in spans {
            try meter.charge(20)
            try postings[span.field].forEach(in: span.keys) { (number: UInt32) throws(SearchError) in
                try meter.charge(1)
                if exchange(&marks[Int(number)], with: visit) == visit { return }
                guard let document = documents[Int(number)] else { unreachable("a posting has a document") }
                try body(document)
            }
        }
    }
}

struct DocumentCounts: Equatable {
    var valid: Int = 0
    var invalid: Int = 0
    var words: Int = 0

    mutating func add(_ document: Document, times: Int) {
        if document.isValid { valid += times } else { invalid += times }
        words += times * document.wordCount
    }
}
