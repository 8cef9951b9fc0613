/// A set that keeps its elements in ascending order: the building block of the indexes over system keys and clients.
///
/// Elements are stored in sorted pages of bounded size. A search is two binary searches, and an insertion or removal moves the
/// elements of one page, so adding or removing N clients costs N log N and not N². A set of up to one page is a single array.
package struct OrderedSet<Element: Comparable>: Sequence {
    /// Adding or removing a page moves the list of pages, so a set of millions has larger ones.
    private var pageCountMax: Int { Swift.min(Swift.max(64, count >> 11), 1024) }

    /// All pages but the last. None is empty.
    private var pages: [[Element]] = []
    /// The largest elements. Empty only in an empty set.
    private var tail: [Element] = []
    package private(set) var count: Int = 0

    package init() {}

    package init(_ element: Element) { (tail, count) = ([element], 1) }

    package var isEmpty: Bool { count == 0 }
    package var first: Element? { page(0).first }
    package var last: Element? { tail.last }

    private func page(_ number: Int) -> [Element] { number < pages.count ? pages[number] : tail }

    /// The position of the first element for which `isBefore` is false; the end of the last page if there is none.
    private func position(skipping isBefore: (Element) -> Bool) -> (page: Int, index: Int) {
        var (low, high) = (0, pages.count)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(pages[middle][pages[middle].count - 1]) { low = middle + 1 } else { high = middle }
        }
        let (number, elements) = (low, page(low))
        (low, high) = (0, elements.count)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(elements[middle]) { low = middle + 1 } else { high = middle }
        }
        return (number, low)
    }

    private func element(at position: (page: Int, index: Int)) -> Element? {
        let elements = page(position.page)
        return position.index < elements.count ? elements[position.index] : nil
    }

    package func contains(_ element: Element) -> Bool { first(skipping: { $0 < element }) == element }

    /// The first element for which `isBefore` is false. `isBefore` must be true for a prefix of the set and false for the rest.
    package func first(skipping isBefore: (Element) -> Bool) -> Element? { element(at: position(skipping: isBefore)) }

    /// The elements from `first(skipping:)` on.
    package func elements(skipping isBefore: (Element) -> Bool) -> Iterator {
        Iterator(set: self, position: position(skipping: isBefore))
    }

    /// Returns false if the set already has the element.
    @discardableResult
    package mutating func insert(_ element: Element) -> Bool {
        let index = position { $0 < element }
        if self.element(at: index) == element { return false }
        count += 1
        let lower =
            index.page < pages.count
            ? OrderedSet.insert(element, at: index.index, countMax: pageCountMax, into: &pages[index.page])
            : OrderedSet.insert(element, at: index.index, countMax: pageCountMax, into: &tail)
        if let lower { pages.insert(lower, at: index.page) }
        return true
    }

    /// Inserts an element into a page. If the page overflows, splits it and returns the lower half.
    private static func insert(_ element: Element, at index: Int, countMax: Int, into page: inout [Element]) -> [Element]? {
        page.insert(element, at: index)
        if page.count <= countMax { return nil }
        let lower = Array(page[..<(page.count / 2)])
        page = Array(page[lower.count...])
        return lower
    }

    /// Returns false if the set does not have the element.
    @discardableResult
    package mutating func remove(_ element: Element) -> Bool {
        let index = position { $0 < element }
        if self.element(at: index) != element { return false }
        count -= 1
        if index.page < pages.count {
            pages[index.page].remove(at: index.index)
            if pages[index.page].isEmpty { pages.remove(at: index.page) }
        } else {
            tail.remove(at: index.index)
            if tail.isEmpty, let previous = pages.popLast() { tail = previous }
        }
        return true
    }

    package func makeIterator() -> Iterator { Iterator(set: self, position: (0, 0)) }

    package struct Iterator: IteratorProtocol, Sequence {
        fileprivate let set: OrderedSet
        fileprivate var position: (page: Int, index: Int)

        package mutating func next() -> Element? {
            if position.page < set.pages.count && position.index == set.pages[position.page].count {
                position = (position.page + 1, 0)
            }
            guard let element = set.element(at: position) else { return nil }
            position.index += 1
            return element
        }
    }
}

extension OrderedSet: Sendable where Element: Sendable {}
