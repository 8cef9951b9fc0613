import Base
import Client
import Database

/// A digest of an export's content. It is computed while writing and again from the finished file, so that an export never
/// produces a file that can't be loaded.
struct ExportDigest: Equatable {
    private(set) var keys = 0
    private(set) var libraries = 0
    /// The first key that would keep Redis from loading the file.
    private var tooDeep: String?
    private var digest: UInt64 = 0

    init() {}

    /// Computes the digest of a file, decoding every value and verifying the checksum.
    ///
    /// - Throws: an error with the offset of the damage.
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
                add(key.name, type: key.type.rawValue, key.value, deadline: key.attributes.expiryTime, database: key.database)
            case .function(let source?): add(library: source)
            case .end: return
            default: continue
            }
        }
    }

    func requireLoadable(_ path: String) throws(Failure) {
        if let tooDeep { throw Failure(JSONNesting.problem(of: tooDeep) + " or delete it; '\(path)' was not written") }
    }

    /// Adds a function library.
    mutating func add(library source: ByteView) {
        libraries += 1
        digest = hash(source, seed: digest)
    }

    /// Adds a key. The order of keys affects the digest.
    mutating func add(_ name: ByteView, type: UInt16, _ value: ByteView, deadline: Int64?, database: Int) {
        keys += 1
        if tooDeep == nil, let type = UInt8(exactly: type), JSONNesting.exceedsRedis(type: type, value) {
            tooDeep = describe(key: name.array, in: database)
        }
        let numbers = [Int64(type), deadline ?? -1, Int64(database), Int64(name.count)]
        digest = numbers.withUnsafeBytes { hash(ByteView($0), seed: digest) }
        digest = hash(name, seed: digest)
        digest = hash(value, seed: digest)
    }
}
