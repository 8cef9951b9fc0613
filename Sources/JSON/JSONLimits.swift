/// The bounds of one command. They decide whether a write succeeds, so all replicas must use the same ones.
package struct JSONLimits: Sendable {
    /// Arrays and objects inside each other. It also bounds the recursion over a document.
    package static let depthMax: Int = 128
    /// The largest `documentBytesMax`. Twice this size must fit the 32-bit fields of a page.
    package static let documentBytesCeiling: Int = 512 << 20
    package static let numberBytesMax: Int = 4 << 10
    package static let pathBytesMax: Int = 64 << 10
    /// Filters and parentheses inside each other, in a path or in a regular expression.
    package static let pathDepthMax: Int = 32
    package static let patternInstructionsMax: Int = 10_000

    /// The largest `JSONDocument.encodedBytes`.
    package var documentBytesMax: Int = JSONLimits.documentBytesCeiling
    /// The most that one operation may add to `JSONDocument.encodedBytes`.
    package var growthBytesMax: Int = .max
    /// The most text that one command may write.
    package var outputBytesMax: Int = 1 << 30
    /// The values that a path may hold at once, including those that it has selected on the way.
    package var matchesMax: Int = 1 << 21
    /// A step is about the work of visiting one value.
    package var stepsMax: Int = 100_000_000

    package init() {}
}
