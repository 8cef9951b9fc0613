import Base
import Node

/// Bytes to send, in one or more contiguous parts. A generic parameter, never an existential.
protocol OutputSource: AnyObject {
    var count: Int { get }
    /// The contiguous bytes from `offset` on; empty only at the end.
    func view(at offset: Int) -> ByteView
    func consume(_ count: Int)
}

extension ByteBuffer: OutputSource {
    @inline(__always) func view(at offset: Int) -> ByteView { view.dropFirst(offset) }
}

extension PeerOutput: OutputSource {}
