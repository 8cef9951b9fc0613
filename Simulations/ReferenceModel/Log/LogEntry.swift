/// A committed log entry, with only the items that take effect.
package struct LogEntry: Sendable {
    package struct Item: Sendable {
        package enum Content: Sendable {
            case operation(StoreOperation, userID: UInt64)
            /// An internal command: its code and its other arguments.
            case internalCommand(code: UInt8, [[UInt8]])
            /// The first item of a node's new incarnation follows.
            case incarnationBegins
            /// A fragment that is not the last.
            case fragment
            /// An operation outside the model's databases.
            case other
        }

        package var client: ClientID
        /// Its number within the node's incarnation.
        package var number: UInt64
        package var content: Content
        /// No other item precedes it in its entry, not even a repeated one.
        package var isFirst: Bool = false
    }

    package var index: UInt64
    package var term: UInt64
    /// The leader's time in microseconds.
    package var time: Int
    package var items: [Item]
}

extension [UInt8] {
    /// The bytes as a little-endian number.
    package var number: UInt64 { reversed().reduce(0) { $0 << 8 | UInt64($1) } }

    package var text: String { String(decoding: self, as: UTF8.self) }
}
