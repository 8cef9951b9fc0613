import Base

/// The immutable bytes of a log entry. A small payload is an array, and the log and the links copy it. A large one is a
/// `SharedPayload`, which they use in place.
@usableFromInline
package struct Payload: Sendable {
    private let bytes: [UInt8]
    package let shared: SharedPayload?

    package init(_ bytes: [UInt8]) { (self.bytes, shared) = (bytes, nil) }
    init(_ shared: SharedPayload) { (bytes, self.shared) = ([], shared) }

    @usableFromInline package var count: Int { shared?.view.count ?? bytes.count }

    /// The bytes as an array. For a shared payload this is a copy.
    package var array: [UInt8] { shared?.view.array ?? bytes }

    /// Valid only while this value is alive.
    @usableFromInline var view: ByteView { shared?.view ?? bytes.withView { $0 } }

    @inlinable @inline(__always)
    package func withView<Result>(_ body: (ByteView) throws -> Result) rethrows -> Result {
        defer { withExtendedLifetime(self) {} }
        return try body(view)
    }
}

extension Payload: RandomAccessCollection, ExpressibleByArrayLiteral, Equatable {
    @usableFromInline package init(arrayLiteral bytes: UInt8...) { self.init(bytes) }

    @usableFromInline package var startIndex: Int { 0 }
    @usableFromInline package var endIndex: Int { count }
    @usableFromInline package subscript(index: Int) -> UInt8 { withView { $0[index] } }

    @usableFromInline
    package static func == (a: Payload, b: Payload) -> Bool { a.withView { a in b.withView { b in a.equals(b) } } }
}

extension ByteBuffer {
    /// Appends a copy of the payload.
    package func append(contentsOf payload: Payload) { payload.withView { append($0) } }
}
