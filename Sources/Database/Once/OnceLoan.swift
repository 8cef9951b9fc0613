import Base

/// The memory beyond its share that a shard lends to KV.ONCE ids from other shards, until they are older than the window. So they
/// displace no id or reply that is inside it. Since cluster version 8.
///
/// It is the system key of kind `onceLoan`, which expires with the last id that has arrived. For each part, oldest first:
///
///     Int64 the latest expiry time of its ids | Int64 bytes
struct OnceLoan {
    /// The loan is at most this many shares.
    static let sharesMax: Int = 3
    /// A part covers this fraction of the window.
    private static let partsPerWindow: Int64 = 8
    fileprivate static let partsMax: Int = 16
    fileprivate static let partBytes: Int = 16

    private var parts: [(expiryTime: Int64, bytes: Int)] = []
    private let retention: OnceRetention

    init(_ execution: Execution) {
        retention = OnceRetention(execution)
        var reader: ByteReader = ByteReader(execution.systemValue(.onceLoan, .empty) ?? .empty)
        while let time = reader.integer(Int64.self), let bytes = reader.integer(Int64.self) {
            if !retention.isOlderThanWindow(time) { parts.append((time, Int(bytes))) }
        }
    }

    /// - Parameter start: `OnceRetention.windowStart`.
    static func bytes(_ execution: Execution, expiringAfter start: Int64) -> Int {
        var (reader, total): (ByteReader, Int) = (ByteReader(execution.systemValue(.onceLoan, .empty) ?? .empty), 0)
        while let time = reader.integer(Int64.self), let bytes = reader.integer(Int64.self) {
            if time > start { total += Int(bytes) }
        }
        return total
    }

    var bytes: Int { parts.reduce(0) { $0 + $1.bytes } }

    /// Does nothing for an id that is older than the window.
    mutating func lend(_ bytes: Int, toIDExpiringAt expiryTime: Int64) {
        if bytes <= 0 || retention.isOlderThanWindow(expiryTime) { return }
        let span: Int64 = Int64(retention.promisedSeconds) * 1000 / OnceLoan.partsPerWindow
        let end: Int64 = (min(expiryTime, 1 << 48) / span + 1) * span
        check(end > min(expiryTime, 1 << 48), "memory is lent for as long as its id is inside the window")
        let index: Int = parts.firstIndex { $0.expiryTime >= end } ?? parts.count
        if index == parts.count || parts[index].expiryTime != end { parts.insert((end, 0), at: index) }
        parts[index].bytes += bytes
        if parts.count > OnceLoan.partsMax {
            parts[1].bytes += parts[0].bytes
            parts.removeFirst()
        }
    }

    func save(_ execution: Execution) {
        check(parts.count <= OnceLoan.partsMax, "a loan can be loaded again")
        let value: [UInt8] = ByteBuffer.bytes { value in
            for part in parts {
                value.append(integer: part.expiryTime)
                value.append(integer: Int64(part.bytes))
            }
        }
        value.withView { execution.setSystemKey(.onceLoan, .empty, $0, expiryTime: retention.newExpiryTime) }
    }
}

extension OnceLoan {
    static func checkInvariants(_ execution: Execution) {
        guard let value = execution.systemValue(.onceLoan, .empty) else { return }
        check(execution.isSharded && execution.clusterVersion >= .onceLoans, "only a shard at cluster version 8 lends memory")
        var (reader, previous): (ByteReader, Int64) = (ByteReader(value), 0)
        while let time = reader.integer(Int64.self), let bytes = reader.integer(Int64.self) {
            check(time > previous && bytes > 0, "a loan's parts are in order, and none is empty")
            previous = time
        }
    }
}

struct OnceLoanSystemTable: SystemTable {
    static let kind: SystemKeyKind = .onceLoan
    static let expiryRule: SystemTables.ExpiryRule = .all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        key.isEmpty && value.count % OnceLoan.partBytes == 0 && value.count <= OnceLoan.partsMax * OnceLoan.partBytes
            && (0..<value.count / 8).allSatisfy { value.integer(at: 8 * $0, as: UInt64.self) < 1 << 49 }
    }
}
