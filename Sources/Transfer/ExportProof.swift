import Base
import Database

/// What an exported file is to hold, in short: gathered while it is written, and again from the file itself. So nobody gets a file that can't
/// be loaded.
struct ExportProof: Equatable {
    private var keys = 0
    private var libraries = 0
    private var digest: UInt64 = 0

    /// Nothing yet.
    init() {}

    /// Reads a whole file: every value is decoded, and the checksum compared.
    ///
    /// - Throws: what is wrong with it, and where.
    init(reading file: ByteView) throws(RDBFileError) {
        var reader = try RDBFileReader(file)
        while true {
            switch try reader.next() {
            case .key(let key):
                let value = RDBReader(key.value)
                do throws(RDBError) {
                    _ = try RDBDecoder(value, seed: 0).value(key.type)
                    if value.offset != key.value.count { throw .trailingBytes }
                } catch { throw .damaged(error, offset: reader.offset) }
                add(key.name, type: key.type.rawValue, key.value, deadline: key.attributes.deadline, database: key.database)
            case .function(let source?): add(library: source)
            case .end: return
            default: continue
            }
        }
    }

    /// Adds a library of functions.
    mutating func add(library source: ByteView) {
        libraries += 1
        digest = hash(source, seed: digest)
    }

    /// Adds a key. Their order counts.
    mutating func add(_ name: ByteView, type: UInt16, _ value: ByteView, deadline: Int64?, database: Int) {
        keys += 1
        let numbers = [Int64(type), deadline ?? -1, Int64(database), Int64(name.count)]
        digest = numbers.withUnsafeBytes { hash(ByteView($0), seed: digest) }
        digest = hash(name, seed: digest)
        digest = hash(value, seed: digest)
    }
}
