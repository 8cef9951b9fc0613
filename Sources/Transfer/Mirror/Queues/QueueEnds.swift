import Base
import RESP

/// Finds the commands that bring the target's copy of a list or stream up to date, from a few reads of both sides. It does no I/O,
/// and keeps no elements between two steps.
///
/// A *step* reads the target, reads the source, and patches the target. It assumes that the middle has not changed, which the ends
/// can't prove. So every change is followed by a *check*: steps that also compare a page, until they have covered the whole value.
/// The copy is exact after a check during which the source reported no change and no step had a command.
package protocol QueueEnds: AnyObject {
    /// The estimated size of the source's value.
    var bytes: Int { get }
    /// Whether a check has pages left.
    var isChecking: Bool { get }

    func beginCheck()
    /// Begins a step.
    func targetReads(checksPage: Bool) -> [Words]
    /// They belong in one transaction. `target` has the replies to `targetReads`, and no error.
    func sourceReads(target: [Reply]) -> [Words]
    func patch(target: [Reply], source: [Reply]) -> QueuePatch
}

/// A command and its arguments.
package typealias Words = [[UInt8]]

package struct QueuePatch {
    package enum Outcome {
        /// The ends are equal.
        case current
        /// Another step will get further.
        case behind
        /// Only a copy of the whole value helps.
        case needsCopy
    }

    /// The size of the page that a step of a check compares.
    static let pageBytes: Int = 256 << 10
    /// The most arguments that one command gets from a list of elements or IDs.
    static let argumentsMax: Int = 1000

    /// They belong in one transaction.
    package var commands: [Words] = []
    /// Takes the reply to the last command, which reads the result; nil if there are no commands.
    package let outcome: (Reply?) -> Outcome

    static func none(_ outcome: Outcome) -> QueuePatch { QueuePatch { _ in outcome } }

    /// `head`, repeated as often as it takes to pass all `arguments`.
    static func commands(_ head: Words, _ arguments: Words) -> [Words] {
        stride(from: 0, to: arguments.count, by: argumentsMax).map { head + arguments.dropFirst($0).prefix(argumentsMax) }
    }

    /// The average size of some elements, with their share of a reply's framing.
    static func elementBytes(of elements: [Reply]) -> Int {
        elements.reduce(0) { $0 + $1.byteCount } / max(1, elements.count) + 16
    }

    /// How many elements at an end are evidence enough, and still cheap to read.
    static func sampleCount(elementBytes: Int) -> Int { max(2, min(16, 4096 / elementBytes)) }
}

extension Words {
    /// A command whose name may have two words, and whose first argument is a key.
    init(_ name: String, _ key: [UInt8], _ rest: String...) {
        self = name.split(separator: " ").map { [UInt8]($0.utf8) } + [key] + rest.map { [UInt8]($0.utf8) }
    }
}

extension Reply {
    var content: [UInt8] { if case .bulk(let bytes) = self { bytes } else { [] } }
    var wholeNumber: Int64? { if case .integer(let number) = self { number } else { nil } }
    var byteCount: Int { elements?.reduce(0) { $0 + $1.byteCount } ?? content.count }
}
