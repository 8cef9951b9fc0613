import Base

/// A value that is not a string: list, set, sorted set, hash, stream. Its holder has one reference to it.
///
/// It is a class hierarchy rather than a protocol: dispatch is one indirect call, and a reference fits in one word. Subclasses are
/// `final`, change in place, and know no key, TTL or database. The holder deletes a collection when its last element is removed.
/// Only streams may be empty (`staysEmpty`).
@usableFromInline package class CollectionValue {
    // The holder keeps its notes in the next three fields, which saves it an allocation. This module does not read them.

    /// The size that the holder has accounted for this value.
    package final var accountedBytes: Int = 0
    /// The address at which the holder keeps this value; nil if it has no holder.
    package final var holder: UnsafeMutableRawPointer?
    /// Whether the holder has made this object for a bare page, and will take the page back.
    package final var isOpen: Bool = false

    /// Set while the value is copied in fragments. Every change in place must be reported to it.
    package final var journal: (any ValueJournal)?

    package init() {}

    /// The approximate size of the object itself.
    static let objectBytes = 64

    /// The type; the same for all instances of a subclass.
    package class var type: ValueType {
        unreachable("a collection subclass overrides its type")
    }

    /// Number of elements (fields of a hash, members of a set, entries of a stream). In constant time.
    package var count: Int {
        unreachable("a collection subclass overrides its element count")
    }

    /// Whether the key remains after the last element is removed.
    package var staysEmpty: Bool { false }

    /// The cost of freeing the value, in elements. It decides whether the value is freed lazily.
    package var elementsToFree: Int { count }

    /// A constant-time estimate of the value's memory in bytes, including the object itself. It tracks the real allocations.
    package var memoryBytes: Int {
        unreachable("a collection subclass overrides its memory size")
    }

    /// Whether the value is just one page, which the holder can store without this object.
    package var isBarePage: Bool { false }

    /// Transfers the page and its reference to the caller. Requires `isBarePage`.
    package func detachPage() -> Page {
        unreachable("only a bare-page value detaches its page")
    }

    /// `isBarePage` and `detachPage` in one dynamic call.
    package func detachPageIfBare() -> Page? { nil }

    /// Adopts a page that a value of the same type gave up. Requires that this value has no page.
    package func take(_ page: Page) { unreachable("only a type that supports bare pages adopts one") }

    /// The reply of OBJECT ENCODING.
    package var encodingName: StaticString {
        unreachable("a collection subclass overrides its encoding name")
    }

    /// The digest of the content, which must not depend on layout: equal content in equal order (if there is one)
    /// gives equal digests.
    package func digest(seed: UInt64) -> Digest {
        unreachable("a collection subclass overrides its digest")
    }

    /// An independent copy, for COPY.
    package func copy() -> CollectionValue {
        unreachable("a collection subclass overrides copying")
    }

    /// Whether a copy still shares all its pages with the original, which means that neither has changed.
    package func sharesContent(with other: CollectionValue) -> Bool {
        unreachable("a collection subclass overrides `sharesContent`")
    }

    /// Offers the pages of the elements at `ranks` to `mover`. The content does not change.
    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {}

    /// Frees up to `budget` elements of an unused value and subtracts the work from `budget`. Returns true when the rest can be
    /// freed at once. Types that can be large override it, so that deleting a million elements does not stall the node.
    package func discard(budget: inout Int) -> Bool {
        budget -= min(budget, 1 + elementsToFree)
        return true
    }
}
