import Base

/// The encodings that a state can contain. Command generators should cover all of them (`FormSurvey`). The names appear in
/// reports.
package enum StoredForm: UInt8, CaseIterable, Sendable {
    // Strings.
    case integerString, shortString, rawString, longString, stringInChunks
    case sparseHyperLogLog, denseHyperLogLog
    case keyWithExpiry

    // Elements of packed lists, by their encoding byte and by the size of their backward length.
    case integerOf7Bits, integerOf13Bits, integerOf16Bits, integerOf24Bits, integerOf32Bits, integerOf64Bits
    case bytesUpTo63, bytesUpTo4095, bytesFrom4096
    case entryLengthOfTwoBytes, entryLengthOfThreeBytes
    case elementInChunks

    // Lists.
    case packedList, chunkedList, listOfTwoLevels, chunkOfOneLargeElement

    // Sets.
    case integerSetOf16Bits, integerSetOf32Bits, integerSetOf64Bits, packedSet, setTable

    // Sorted sets.
    case packedSortedSet, packedFraction, sortedSetTable

    // Hashes.
    case packedHash, packedHashWithExpiries, hashTable, hashTableWithExpiries, manyFieldExpiries

    // Hash table trees: one leaf, several leaves, and elements stored in their own pages.
    case tableOfOneLeaf, tableOfLeaves, tableElementOutsideOfItsLeaf

    // Streams.
    case emptyStream, streamOfOneNode, streamOfNodes, streamOfTwoLevels
    case entryWithSharedFields, entryWithOwnFields, deletedEntry
    case streamGroup, streamConsumer, pendingEntry

    // JSON documents: in one page, and in a tree.
    case compactDocument, largeDocument

    // Bloom filters: in one page, and in a tree.
    case smallFilter, largeFilter

    // State other than keys.
    case severalDatabases, changedParameter, fragmentedCommand
}

/// A set of forms.
package struct StoredForms: Equatable, Sendable {
    private var bits: UInt64 = 0

    package init() { check(StoredForm.allCases.count <= 64, "every encoding has a bit in the set") }

    /// Parses the hexadecimal form that the `text` property produces.
    package init?(text: some StringProtocol) {
        guard let bits = UInt64(text, radix: 16) else { return nil }
        self.bits = bits
    }

    /// A text form, for passing to another process.
    package var text: String { String(bits, radix: 16) }

    package func contains(_ form: StoredForm) -> Bool { bits & 1 << UInt64(form.rawValue) != 0 }
    package mutating func insert(_ form: StoredForm) { bits |= 1 << UInt64(form.rawValue) }
    package mutating func formUnion(_ other: StoredForms) { bits |= other.bits }
}

/// How often each form was covered.
package struct FormCounts: Equatable, Sendable {
    private var counts = [Int](repeating: 0, count: StoredForm.allCases.count)
    /// The forms that should be covered.
    private let wanted: [StoredForm]

    /// - Parameter without: forms that the caller can't produce.
    package init(without: [StoredForm] = []) { wanted = StoredForm.allCases.filter { !without.contains($0) } }

    package subscript(form: StoredForm) -> Int { counts[Int(form.rawValue)] }

    /// Counts the forms of one more state.
    package mutating func add(_ forms: StoredForms) {
        for form in StoredForm.allCases where forms.contains(form) { counts[Int(form.rawValue)] += 1 }
    }

    /// Adds a count from another process.
    package mutating func add(_ form: StoredForm, _ count: Int) { counts[Int(form.rawValue)] += count }

    /// The forms that were never covered.
    package var missing: [StoredForm] { wanted.filter { self[$0] == 0 } }

    /// A one-line coverage report.
    package var summary: String {
        let rarest = wanted.filter { self[$0] > 0 }.ordered { (self[$0], $0.rawValue) < (self[$1], $1.rawValue) }.prefix(3)
        var text = "\(wanted.count - missing.count) of \(wanted.count) stored forms read back"
        if !rarest.isEmpty { text += ", the rarest: " + rarest.map { "\($0) \(self[$0])" }.joined(separator: ", ") }
        if !missing.isEmpty { text += "; never: " + missing.map { "\($0)" }.joined(separator: ", ") }
        return text
    }
}
