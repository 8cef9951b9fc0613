/// Limits on a client's request. A larger request is refused with a `ProtocolError` before memory is spent on it.
package struct RequestLimits: Sendable, Equatable {
    /// The maximum size of one argument, in bytes (`proto-max-bulk-len`).
    package var bulkBytesMax = 512 << 20
    /// The maximum number of arguments in one command, including its name.
    package var argumentsMax = 1 << 20
    /// The maximum size of an inline command or a length line, in bytes.
    package var inlineBytesMax = 64 << 10
    /// The maximum total size of one command, in bytes (`client-query-buffer-limit`).
    package var queryBufferMax = 1 << 30
    /// The maximum number of arguments before the client has authenticated.
    package var unauthenticatedArgumentsMax = 10
    /// The maximum size of one argument before the client has authenticated, in bytes.
    package var unauthenticatedBulkBytesMax = 16384

    /// Redis's defaults.
    package init() {}
}

/// Why a client's input is not a valid request. The server replies with the error and closes the connection.
package enum ProtocolError: Error, Equatable, Sendable {
    /// The number after `*` is not a number or above `argumentsMax`.
    case invalidMultibulkLength
    /// The number after `$` is not a number, negative, or above `bulkBytesMax`.
    case invalidBulkLength
    /// A bulk string does not start with `$` but with this byte.
    case expectedBulk(got: UInt8)
    /// No line end within `inlineBytesMax` bytes of an inline command.
    case inlineTooBig
    /// No line end within `inlineBytesMax` bytes after `*`.
    case multibulkCountTooBig
    /// No line end within `inlineBytesMax` bytes after `$`.
    case bulkCountTooBig
    /// An inline command opens a quote that it does not close, or has no space after a closing quote.
    case unbalancedQuotes
    /// More arguments than a client may send before it authenticates.
    case unauthenticatedMultibulkLength
    /// A longer argument than a client may send before it authenticates.
    case unauthenticatedBulkLength
    /// The whole command is larger than `queryBufferMax`, given here in bytes.
    case queryTooBig(bytesMax: Int)
    /// A zero byte in an inline command: the client uses another protocol, such as TLS.
    case zeroByteInline

    /// The text of the error reply. It matches Redis's text if Redis has the same error.
    package var text: String {
        switch self {
        case .invalidMultibulkLength: "ERR Protocol error: invalid multibulk length"
        case .invalidBulkLength: "ERR Protocol error: invalid bulk length"
        case .expectedBulk(let byte):
            "ERR Protocol error: expected '$', got '\(byte >= 0x20 && byte < 0x7F ? String(UnicodeScalar(byte)) : " ")'"
        case .inlineTooBig: "ERR Protocol error: too big inline request"
        case .multibulkCountTooBig: "ERR Protocol error: too big mbulk count string"
        case .bulkCountTooBig: "ERR Protocol error: too big bulk count string"
        case .unbalancedQuotes: "ERR Protocol error: unbalanced quotes in request"
        case .unauthenticatedMultibulkLength: "ERR Protocol error: unauthenticated multibulk length"
        case .unauthenticatedBulkLength: "ERR Protocol error: unauthenticated bulk length"
        case .queryTooBig(let bytes): "ERR Protocol error: the command exceeds client-query-buffer-limit of \(bytes) bytes"
        case .zeroByteInline: "ERR Protocol error: zero byte in an inline request (TLS is not spoken here)"
        }
    }
}
