import Base

/// The forms in which a state is kept and written. Whoever generates commands is to meet all of them (`FormSurvey`); the names are for people.
package enum StoredForm: UInt8, CaseIterable, Sendable {
    // Strings.
    case integerString, shortString, rawString, longString, stringInPieces
    case sparseHyperLogLog, denseHyperLogLog
    case keyWithDeadline

    // Elements of packed lists, by the encoding that an entry begins with, and by the bytes of its length behind it.
    case integerOf7Bits, integerOf13Bits, integerOf16Bits, integerOf24Bits, integerOf32Bits, integerOf64Bits
    case bytesUpTo63, bytesUpTo4095, bytesFrom4096
    case entryLengthOfTwoBytes, entryLengthOfThreeBytes
    case elementInPieces

    // Lists.
    case packedList, chunkedList, listOfTwoLevels, chunkOfOneLargeElement

    // Sets.
    case integerSetOf16Bits, integerSetOf32Bits, integerSetOf64Bits, packedSet, setTable

    // Sorted sets.
    case packedSortedSet, packedFraction, sortedSetTable

    // Hashes.
    case packedHash, packedHashWithDeadlines, hashTable, hashTableWithDeadlines, manyFieldDeadlines

    // The trees of tables: one leaf, several, and elements that are pages of their own.
    case tableOfOneLeaf, tableOfLeaves, tableElementOutsideOfItsLeaf

    // Streams.
    case emptyStream, streamOfOneNode, streamOfNodes, streamOfTwoLevels
    case entryWithSharedFields, entryWithOwnFields, deletedEntry
    case streamGroup, streamConsumer, pendingEntry

    // Beside the keys.
    case severalDatabases, changedParameter, commandInPieces
}

/// A set of forms.
package struct StoredForms: Equatable, Sendable {
    private var bits: UInt64 = 0

    package init() { check(StoredForm.allCases.count <= 64, "there is a bit for each form") }

    /// From its text.
    package init?(text: some StringProtocol) {
        guard let bits = UInt64(text, radix: 16) else { return nil }
        self.bits = bits
    }

    /// For another process.
    package var text: String { String(bits, radix: 16) }

    package func contains(_ form: StoredForm) -> Bool { bits & 1 << UInt64(form.rawValue) != 0 }
    package mutating func insert(_ form: StoredForm) { bits |= 1 << UInt64(form.rawValue) }
    package mutating func formUnion(_ other: StoredForms) { bits |= other.bits }
}

/// How often each form was met.
package struct FormCounts: Equatable, Sendable {
    private var counts = [Int](repeating: 0, count: StoredForm.allCases.count)
    /// The forms that are to be met.
    private let wanted: [StoredForm]

    /// - Parameter without: forms that whoever counts can't meet.
    package init(without: [StoredForm] = []) { wanted = StoredForm.allCases.filter { !without.contains($0) } }

    package subscript(form: StoredForm) -> Int { counts[Int(form.rawValue)] }

    /// Counts the forms of one state more.
    package mutating func add(_ forms: StoredForms) {
        for form in StoredForm.allCases where forms.contains(form) { counts[Int(form.rawValue)] += 1 }
    }

    /// Counts what another process has counted.
    package mutating func add(_ form: StoredForm, _ count: Int) { counts[Int(form.rawValue)] += count }

    /// The forms that were never met.
    package var missing: [StoredForm] { wanted.filter { self[$0] == 0 } }

    /// What a run says of them, in one line.
    package var summary: String {
        let rarest = wanted.filter { self[$0] > 0 }.ordered { (self[$0], $0.rawValue) < (self[$1], $1.rawValue) }.prefix(3)
        var text = "\(wanted.count - missing.count) of \(wanted.count) stored forms read back"
        if !rarest.isEmpty { text += ", the rarest: " + rarest.map { "\($0) \(self[$0])" }.joined(separator: ", ") }
        if !missing.isEmpty { text += "; never: " + missing.map { "\($0)" }.joined(separator: ", ") }
        return text
    }
}
