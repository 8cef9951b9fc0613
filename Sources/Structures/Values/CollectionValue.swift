import Base

/// A value that is not a string, as it lives in memory. Its stored forms are the `ValueCoding` of `Database`.
///
/// No requirement has a default, so the compiler lists what a new type lacks. Types are `final`, change in place, and know no key, TTL
/// or database.
package protocol CollectionValue: ValueObject {
    static var type: ValueType { get }
    /// Number of elements (fields of a hash, members of a set, entries of a stream). In constant time, and equal on all replicas.
    var count: Int { get }
    /// Whether the key remains after the last element is removed.
    var staysEmpty: Bool { get }
    /// The cost of freeing the value, in elements. It decides whether the value is freed lazily.
    var elementsToFree: Int { get }
    /// A constant-time estimate of the value's memory in bytes, including the object itself. It tracks the real allocations.
    var memoryBytes: Int { get }
    /// Whether the value is just its `page`, a packed list or an integer set, which the holder can store without this object.
    var isBarePage: Bool { get }
    /// The reply of OBJECT ENCODING.
    var encodingName: StaticString { get }

    /// The digest of the content, which must not depend on layout: equal content in equal order (if there is one) gives equal digests.
    func digest(seed: UInt64) -> Digest
    /// An independent copy, in constant time.
    func copy() -> CollectionValue
    /// Whether a copy still shares all its pages with the original, which means that neither has changed.
    func sharesContent(with other: ValueObject) -> Bool
    /// Offers the pages of the elements at `ranks` to `mover`. The content does not change.
    func movePages(by mover: any BlockMover, ranks: Range<Int>)
    /// Frees up to `budget` elements of an unused value and subtracts the work from `budget`, so that deleting a million elements does
    /// not stall the node. Returns true when the rest can be freed at once.
    func discard(budget: inout Int) -> Bool
}

/// A collection with its class. Code that depends on the type switches over this, without a `default`.
package enum TypedCollection {
    case list(ListValue)
    case set(SetValue)
    case sortedSet(SortedSetValue)
    case hash(HashValue)
    case stream(StreamValue)
    case json(DocumentValue)
    case filter(FilterValue)
}

/// The base class of every `CollectionValue`, so that a reference to one fits in a word. It has nothing to override.
@usableFromInline package class ValueObject {
    /// The approximate size of the object itself.
    static let objectBytes = 64

    // The holder keeps its notes in the next three fields, which saves it an allocation. This module does not read them.

    /// The size that the holder has accounted for this value.
    package final var accountedBytes: Int = 0
    /// The address at which the holder keeps this value; nil if it has no holder.
    package final var holder: UnsafeMutableRawPointer?
    /// Whether the holder has made this object for a bare page, and will take the page back.
    package final var isOpen: Bool = false

    package final let valueType: ValueType
    /// Set while the value is copied in fragments. Every change in place must be reported to it.
    package final var journal: (any ValueJournal)?
    /// Set in a large encoding by the first savepoint that may have to undo a change. Every change in place must be reported to it.
    package final var recorder: (any ChangeRecorder)?
    /// The only page or the root page of the value, or `Page.none`. Owned.
    @usableFromInline package final var page: Page

    init(_ type: ValueType, page: Page) {
        valueType = type
        self.page = page
    }

    deinit { if !page.isNone { page.release() } }

    @inline(__always) package final var typed: TypedCollection {
        switch valueType {
        case .list: .list(unsafeDowncast(self, to: ListValue.self))
        case .set: .set(unsafeDowncast(self, to: SetValue.self))
        case .sortedSet: .sortedSet(unsafeDowncast(self, to: SortedSetValue.self))
        case .hash: .hash(unsafeDowncast(self, to: HashValue.self))
        case .stream: .stream(unsafeDowncast(self, to: StreamValue.self))
        case .json: .json(unsafeDowncast(self, to: DocumentValue.self))
        case .filter: .filter(unsafeDowncast(self, to: FilterValue.self))
        case .string: unreachable("a string has no object")
        }
    }

    package final var collection: CollectionValue {
        switch typed {
        case .list(let value): value
        case .set(let value): value
        case .sortedSet(let value): value
        case .hash(let value): value
        case .stream(let value): value
        case .json(let value): value
        case .filter(let value): value
        }
    }

    /// If `isBarePage`, transfers the page and its reference to the caller. Most commands call it, so it dispatches statically.
    package final func detachPageIfBare() -> Page? {
        let isBare: Bool =
            switch typed {
            case .list(let value): value.isBarePage
            case .set(let value): value.isBarePage
            case .sortedSet(let value): value.isBarePage
            case .hash(let value): value.isBarePage
            case .stream(let value): value.isBarePage
            case .json(let value): value.isBarePage
            case .filter(let value): value.isBarePage
            }
        return isBare ? exchange(&page, with: .none) : nil
    }

    /// Adopts a page that a value of the same type gave up. Requires that this value has no page.
    @inlinable package final func take(_ page: Page) {
        check(self.page.isNone, "a value has one page")
        self.page = page
    }
}
