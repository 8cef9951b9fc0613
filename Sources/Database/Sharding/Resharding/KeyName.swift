import Base

/// A key with its database (UInt8; 16 for a system key), as the system keys of a move name it.
struct KeyName: Comparable, Hashable {
    let bytes: [UInt8]

    var database: Int { Int(bytes[0]) }

    func withKey<Result>(_ body: (ByteView) -> Result) -> Result { bytes.withView { body($0.dropFirst(1)) } }

    static func < (a: KeyName, b: KeyName) -> Bool { a.bytes.lexicographicallyPrecedes(b.bytes) }
}

extension KeyName {
    init(_ key: ByteView, in database: Int) { bytes = [UInt8(database)] + key.array }
}
