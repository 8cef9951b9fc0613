import Base

extension Page {
    /// Offers this page to `mover`, and the pages below it that hold the elements at `ranks`. A shared page stays in place with all
    /// that is below it, because its other owner may be reading there.
    ///
    /// - Returns: the page that replaces this one.
    package func moved(by mover: any BlockMover, ranks: Range<Int>) -> Page {
        if isNone || !isUnique { return self }
        if isInner {
            let node: CountedNode = CountedNode(page: self)
            var first: Int = 0
            for index in 0..<count where first < ranks.upperBound {
                let end: Int = first + node.count(index)
                if end > ranks.lowerBound {
                    let within: Range<Int> = ranks.lowerBound - first..<ranks.upperBound - first
                    node.setChild(index, node.child(index).moved(by: mover, ranks: within))
                }
                first = end
            }
        } else if kind == .keyedLeaf && blobs > 0 {
            KeyedLeaf(page: self).replaceBlobs { $0.moved(by: mover, ranks: ranks) }
        }
        return Page(start: mover.moved(start, bytes: capacity))
    }
}
