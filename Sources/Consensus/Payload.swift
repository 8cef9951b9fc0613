import Base

/// The immutable bytes of a log entry. A small payload is an array, and the log and the links copy it. A large one is a
/// `SharedPayload`, which they use in place.
@usableFromInline
package struct Payload: Sendable {
    /// One reference, so that a copy is one retain.
    private enum Storage {
        case array([UInt8])
        case shared(SharedPayload)
    }

    private let storage: Storage

    package init(_ bytes: [UInt8]) { storage = .array(bytes) }
    init(_ shared: SharedPayload) { storage = .shared(shared) }

    package var shared: SharedPayload? { if case .shared(let shared) = storage { shared } else { nil } }

    @usableFromInline package var count: Int { view.count }

    /// The bytes as an array. For a shared payload this is a copy.
    package var array: [UInt8] { if case .array(let bytes) = storage { bytes } else { withView { $0.array } } }

    /// Valid only while this value is alive.
    @usableFromInline var view: ByteView {
        switch storage {
        case .array(let bytes): bytes.withView { $0 }
        case .shared(let shared): shared.view
        }
    }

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
