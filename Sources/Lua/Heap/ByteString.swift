import Base

/// An immutable Lua string.
///
/// Equal strings may be two objects. Interning them would make the bytes that a script is charged depend on what ran before it on
/// the same node.
package struct ByteString: BitwiseCopyable {
    let object: UnsafeMutableRawPointer

    @inline(__always)
    init(_ object: UnsafeMutableRawPointer) { self.object = object }

    /// The layout after the object header: the hash (0 until computed), the length, the bytes.
    static let hashOffset = 16
    static let countOffset = 20
    static let bytesOffset = 24

    /// Number of bytes.
    @inline(__always)
    package var count: Int { Int(object.load(fromByteOffset: ByteString.countOffset, as: UInt32.self)) }

    /// The bytes; valid as long as the string.
    @inline(__always)
    package var view: ByteView { ByteView(start: object + ByteString.bytesOffset, count: count) }

    /// The bytes as text for messages.
    package var text: String { view.text }

    @inline(__always)
    var storedHash: UInt32 {
        get { object.load(fromByteOffset: ByteString.hashOffset, as: UInt32.self) }
        nonmutating set { object.storeBytes(of: newValue, toByteOffset: ByteString.hashOffset, as: UInt32.self) }
    }

    /// Whether both have the same bytes.
    @inline(__always)
    package func equals(_ other: ByteString, _ heap: Heap) -> Bool { object == other.object || hasBytes(of: other, heap) }

    @inline(never)
    func hasBytes(of other: ByteString, _ heap: Heap) -> Bool {
        if count != other.count { return false }
        // Charge before comparing hashes: whether an old string has one depends on what ran earlier on this node.
        heap.charge(bytes: count)
        let mine = storedHash
        let theirs = other.storedHash
        if mine != theirs && mine != 0 && theirs != 0 { return false }
        return view.equals(other.view)
    }
}
