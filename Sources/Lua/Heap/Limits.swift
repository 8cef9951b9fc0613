/// Resource limits for one script run. They are replicated, because with different limits a script could fail on only some nodes.
package struct Limits: Sendable {
    /// The approximate instruction limit. A backward jump is charged the instructions that it repeats.
    package var instructionsMax = 1_000_000_000
    /// Bytes of objects that are reachable, or were a moment ago.
    package var bytesMax = 256 << 20
    /// Bytes of one string.
    package var stringBytesMax = 128 << 20
    /// The maximum call depth in each coroutine.
    package var callDepthMax = 16_384
    /// The maximum nesting of coroutines.
    package var coroutineDepthMax = 200
    /// Bytes of a source text.
    package var sourceBytesMax = 16 << 20
    /// Numbers in a source text with more than 19 digits, or whose last digit stands for a power of ten beyond ±19.
    package var longNumbersMax = Int.max
    /// The maximum length of a `struct` format, which is processed without a pause.
    package var formatBytesMax = Int.max
    /// Whether `table.insert`, `remove` and `sort` count their worst cases and can pause in them. That changes instruction counts, so it is off for
    /// log entries from before cluster version 4.
    package var boundsTableWork: Bool = false
    /// Whether a long pattern match pauses, instead of failing with "pattern too complex". Off before cluster version 5.
    package var pausesMatches: Bool = false

    /// A string has 32 bits for its length.
    static let stringBytesHardMax = 1 << 31

    /// The defaults.
    package init() {}
}
