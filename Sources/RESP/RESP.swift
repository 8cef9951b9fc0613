// RESP: the Redis serialization protocol, versions 2 and 3, for both ends of a connection.
//
// This module has the incremental request parser with its limits, the list of arguments that it fills, the writer of replies, the
// parser of replies (for clients, tests and the simulator), the writer of requests, and the conversions between numbers and text
// exactly as Redis formats them.
//
// It never touches a socket, never knows a command's name, and never allocates per request once its buffers are
// warm: arguments are views into the connection's input, replies are written into the connection's output.
//
// Client input is untrusted. Input that breaks a rule or a limit causes a `ProtocolError` with Redis's error text, never a trap.
// The same bytes give the same commands however they are split across reads.
//
// Start with `RequestParser` (bytes to `Arguments`), then `ReplyWriter`. `Reply` and `ReplyParser` are the client's
// side. Sources: the protocol specification (redis.io/docs/reference/protocol-spec), and the behaviour of Redis 7.2.

/// The protocol version of a connection. It is 2 until the client sends `HELLO 3`.
package enum RESPVersion: UInt8, Sendable {
    /// RESP2: simple strings, errors, integers, bulk strings and arrays.
    case two = 2
    /// RESP3: adds maps, sets, doubles, booleans, nulls, big numbers, verbatim strings, attributes and push messages.
    case three = 3
}

/// Carriage return and line feed, as one little-endian word.
let lineEnd: UInt16 = 0x0A0D

/// The bytes that the parsers look for.
enum ASCII {
    static let null: UInt8 = 0x00
    static let bell: UInt8 = 0x07
    static let backspace: UInt8 = 0x08
    static let tab: UInt8 = 0x09
    static let lineFeed: UInt8 = 0x0A
    static let carriageReturn: UInt8 = 0x0D
    static let space: UInt8 = 0x20
    static let doubleQuote: UInt8 = 0x22
    static let singleQuote: UInt8 = 0x27
    static let plus: UInt8 = 0x2B
    static let minus: UInt8 = 0x2D
    static let point: UInt8 = 0x2E
    static let zero: UInt8 = 0x30
    static let backslash: UInt8 = 0x5C

    /// The result of C's `isspace` in the "C" locale.
    @inline(__always)
    static func isSpace(_ byte: UInt8) -> Bool { byte == space || (byte >= tab && byte <= carriageReturn) }
}
