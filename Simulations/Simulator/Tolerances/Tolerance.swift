/// An outcome that a checker accepts although a single server without faults would not give it. Each one can hide a bug, so it
/// applies only under an exact condition, the manual must allow it, and searches count it.
package struct Tolerance: Sendable {
    package let name: String
    /// When it applies.
    package let condition: String
    /// The page in `docs`, and its words that allow the outcome. A test checks that they are there.
    package let page: String
    package let sentence: String

    init(_ name: String, when condition: String, page: String, says sentence: String) {
        self.name = name
        self.condition = condition
        self.page = page
        self.sentence = sentence
    }

    package static let all: [Tolerance] = Array(
        [refusals, connections, messages, nodes, reads, data, memory, blocking, transactions, moves].joined())
}

extension World {
    /// Returns `applies`, and counts the tolerance if it does. Ask only about an outcome that would otherwise fail the check.
    @discardableResult
    func tolerates(_ tolerance: Tolerance, if applies: Bool = true) -> Bool {
        if applies { statistics.tolerated.add(tolerance.name) }
        return applies
    }
}
