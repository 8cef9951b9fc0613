/// Resource limits for one script run. They are replicated, because with different limits a script could fail on only some nodes.
package struct Limits: Sendable {
    /// The approximate instruction limit. A backward jump is charged the instructions that it repeats.
    package var instructionsMax = 1_000_000_000
    /// The memory limit in bytes. It applies to the objects that survive a garbage collection.
    package var bytesMax = 256 << 20
    /// The maximum length of a string, in bytes.
    package var stringBytesMax = 128 << 20
    /// The maximum call depth in each coroutine.
    package var callDepthMax = 16_384
    /// The maximum nesting of coroutines.
    package var coroutineDepthMax = 200
    /// The maximum length of a source, in bytes.
    package var sourceBytesMax = 16 << 20
    /// The maximum count of numeric literals in a source that are slow to parse: those with more than 19 digits, or whose last
    /// digit has a decimal exponent beyond ±19.
    package var longNumbersMax = Int.max
    /// The maximum length of a `struct` format, which is processed without a pause.
    package var formatBytesMax = Int.max
    /// Whether `table.insert`, `remove` and `sort` are charged for their worst cases and can pause during them. That changes
    /// instruction counts, so it is off for log entries from before cluster version 4.
    package var boundsTableWork: Bool = false
    /// Whether a long pattern match pauses, instead of failing with "pattern too complex". Off before cluster version 5.
    package var pausesMatches: Bool = false
    /// Whether `struct.pack` stores the same bytes for every NaN. Before cluster version 7, the sign depends on the processor.
    package var packsOneNaN: Bool = false

    /// The upper bound on any string's length, which is stored in 32 bits.
    static let stringBytesHardMax = 1 << 31

    /// The defaults.
    package init() {}
}
