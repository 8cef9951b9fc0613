import Base

/// Writes a client's requests as arrays of bulk strings.
package struct CommandWriter {
    /// The output buffer.
    package let buffer: ByteBuffer

    /// Creates a writer that appends to `buffer`.
    package init(_ buffer: ByteBuffer) { self.buffer = buffer }

    /// Begins a command with `count` arguments, including its name. Exactly `count` calls of `argument` must follow.
    package func begin(_ count: Int) {
        check(count > 0, "a command has a name")
        let space = buffer.reserve(24)
        buffer.commit(header(space, 0, UInt8(ascii: "*"), UInt64(count)))
    }

    /// Writes the next argument. Its bytes must not point into the output buffer.
    package func argument(_ bytes: ByteView) {
        let space = buffer.reserve(bytes.count + 26)
        let start = header(space, 0, UInt8(ascii: "$"), UInt64(bytes.count))
        copy(bytes, to: space, at: start)
        space.storeBytes(of: lineEnd.littleEndian, toByteOffset: start + bytes.count, as: UInt16.self)
        buffer.commit(start + bytes.count + 2)
    }

    /// Writes a string literal as the next argument.
    package func argument(_ text: StaticString) { argument(ByteView(text)) }

    /// Writes a string as the next argument.
    package func argument(text: String) {
        var copy = text
        copy.withUTF8 { argument(ByteView(UnsafeRawBufferPointer($0))) }
    }

    /// Writes a whole command from strings.
    package func command(_ arguments: [String]) {
        begin(arguments.count)
        for word in arguments { argument(text: word) }
    }

    /// Writes a whole command from binary arguments.
    package func command(_ arguments: [[UInt8]]) {
        begin(arguments.count)
        for word in arguments { word.withView { argument($0) } }
    }

    /// Writes a parsed command.
    package func command(_ arguments: Arguments) {
        begin(arguments.count)
        for index in 0..<arguments.count { argument(arguments[index]) }
    }
}
