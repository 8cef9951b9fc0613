import Base
import Database
import Structures

/// Finds which encodings a state uses.
///
/// An encoding counts as covered only in a state that was written and loaded again (`StateMachine.readBack`); writing alone
/// proves nothing.
package struct FormSurvey {
    package private(set) var forms = StoredForms()
    /// A digest of the value layout that a state file preserves. The state's digest does not cover it, but it must survive a
    /// reload.
    package private(set) var layout = Digest()
    private let limits: CollectionLimits

    package init(_ machine: StateMachine) {
        limits = machine.internals.limits
        if limits != CollectionLimits() { forms.insert(.changedParameter) }
        if machine.hasUnfinishedLargeCommand { forms.insert(.fragmentedCommand) }
        if machine.internals.databases.count(where: { $0.count > 0 }) > 1 { forms.insert(.severalDatabases) }
        for (number, keyspace) in machine.internals.databases.enumerated() where keyspace.count > 0 {
            keyspace.forEachEntry { note($0, in: number) }
        }
    }

    private mutating func note(_ entry: StoredKey, in database: Int) {
        var shape = Digest(entry.key, seed: UInt64(database))
        shape.append(Digest(ByteView(entry.encodingName), seed: 0))
        if entry.expiryTime != nil { forms.insert(.keyWithExpiry) }
        if entry.isString { note(string: entry) } else { note(entry.collection, &shape) }
        layout.add(shape)
    }

    private mutating func note(string entry: StoredKey) {
        if entry.integer != nil { return forms.insert(.integerString) }
        let bytes = entry.bytes
        forms.insert(
            bytes.count > Digest.chunkBytes
                ? .stringInChunks
                : bytes.count >= KeyspaceThresholds().longStringBytes
                    ? .longString : entry.flags.contains(.raw) ? .rawString : .shortString)
        if HyperLogLog.isValid(bytes) {
            forms.insert(HyperLogLog.isDense(bytes) ? .denseHyperLogLog : .sparseHyperLogLog)
        }
    }

    private mutating func note(_ value: CollectionValue, _ shape: inout Digest) {
        switch value.typed {
        case .list(let list):
            forms.insert(list.isPacked ? .packedList : .chunkedList)
            note(chunks: list.page, &shape)
        case .set(let set):
            if set.encoding == .listpack { forms.insert(.packedSet) }
            if set.encoding == .hashtable { forms.insert(.setTable) }
            note(set.page, isRoot: true)
            // The integer width does not shrink when the widest member is removed.
            shape.append(UInt64(set.encoding == .intset ? set.page.level : 0))
        case .sortedSet(let set): note(set)
        case .hash(let hash):
            if let expiryTimes = hash.expiryTimes {
                forms.insert(hash.isPacked ? .packedHashWithExpiries : .hashTableWithExpiries)
                if !expiryTimes.isPacked { forms.insert(.manyFieldExpiries) }
            } else {
                forms.insert(hash.isPacked ? .packedHash : .hashTable)
            }
            note(hash.page, isRoot: true)
        case .stream(let stream): note(stream)
        case .json(let document): forms.insert(document.isBarePage ? .compactDocument : .largeDocument)
        case .filter(let filter): forms.insert(filter.page.kind == .inner ? .largeFilter : .smallFilter)
        }
    }

    // MARK: pages

    /// Notes the pages of a list, whose tree shape is preserved.
    private mutating func note(chunks page: Page, isRoot: Bool = true, _ shape: inout Digest) {
        shape.append(UInt64(page.count))
        if page.kind == .inner {
            if page.level > 1 { forms.insert(.listOfTwoLevels) }
            for index in 0..<page.count { note(chunks: CountedNode(page: page).child(index), isRoot: false, &shape) }
            return
        }
        let list = PackedList(page: page)
        note(list)
        if isRoot || list.count > 1 { return }
        let bytes = list.byteCount + PackedList.frameBytes
        if ListChunkLimit(limits).isExceeded(bytes: bytes, count: 1) { forms.insert(.chunkOfOneLargeElement) }
    }

    /// Notes the pages of a set or a hash.
    private mutating func note(_ page: Page, isRoot: Bool) {
        switch page.kind {
        case .packedList: note(PackedList(page: page))
        case .integerSet:
            forms.insert(page.level == 2 ? .integerSetOf16Bits : page.level == 4 ? .integerSetOf32Bits : .integerSetOf64Bits)
        case .keyedLeaf:
            if isRoot { forms.insert(.tableOfOneLeaf) }
            KeyedLeaf(page: page).forEachBlob { blob in
                forms.insert(.tableElementOutsideOfItsLeaf)
                if blob.count > Digest.chunkBytes { forms.insert(.elementInChunks) }
            }
        case .inner:
            forms.insert(.tableOfLeaves)
            for index in 0..<page.count { note(CountedNode(page: page).child(index), isRoot: false) }
        case .blob, .streamNode, .streamGroup: unreachable("a set or hash has a page of an expected kind")
        }
    }

    private mutating func note(_ list: PackedList) {
        var position = list.first
        while position < list.end {
            forms.insert(FormSurvey.form(ofEntry: list.byte(position)))
            let body = PackedEntry.bodyBytes(UnsafeRawPointer(list.page.start) + position)
            let back = PackedEntry.backBytes(body)
            if back > 1 { forms.insert(back == 2 ? .entryLengthOfTwoBytes : .entryLengthOfThreeBytes) }
            if list.element(at: position).bytes.count > Digest.chunkBytes { forms.insert(.elementInChunks) }
            position += body + back
        }
    }

    /// The encoding that an entry's first byte selects (`PackedEntry`).
    private static func form(ofEntry lead: UInt8) -> StoredForm {
        switch lead {
        case 0..<0x80: .integerOf7Bits
        case 0x80..<0xC0: .bytesUpTo63
        case 0xC0..<0xE0: .integerOf13Bits
        case 0xE0..<0xF0: .bytesUpTo4095
        case 0xF0: .bytesFrom4096
        case 0xF1: .integerOf16Bits
        case 0xF2: .integerOf24Bits
        case 0xF3: .integerOf32Bits
        default: .integerOf64Bits
        }
    }

    // MARK: sorted sets and streams

    private mutating func note(_ set: SortedSetValue) {
        if set.isPacked {
            forms.insert(.packedSortedSet)
            note(set.list)
            set.forEach { _, score in
                if score != score.rounded() { forms.insert(.packedFraction) }
                return true
            }
        } else {
            forms.insert(.sortedSetTable)
            set.forEach { member, _ in
                if member.bytes.count > OrderedTable.inlineMax { forms.insert(.tableElementOutsideOfItsLeaf) }
                return true
            }
        }
    }

    private mutating func note(_ stream: StreamValue) {
        let nodes = stream.entries.nodeCount
        forms.insert(nodes == 0 ? .emptyStream : nodes == 1 ? .streamOfOneNode : .streamOfNodes)
        if nodes > 0, CountedTree.height(stream.entries.tree.root) > 1 { forms.insert(.streamOfTwoLevels) }
        stream.forEachNode { node in
            if node.deadCount > 0 { forms.insert(.deletedEntry) }
            var offset = node.firstAlive
            while offset < node.tail {
                let entry = node.entry(at: offset)
                forms.insert(entry.sharesFields ? .entryWithSharedFields : .entryWithOwnFields)
                offset = entry.end
            }
        }
        stream.forEachGroup { group in
            forms.insert(.streamGroup)
            if group.consumerCount > 0 { forms.insert(.streamConsumer) }
            if group.pendingCount > 0 { forms.insert(.pendingEntry) }
        }
    }
}
