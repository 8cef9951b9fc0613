import Base
import Structures

extension RDBDecoder {
    func hash(_ type: RDBType) throws(RDBError) -> HashValue {
        switch type {
        case .hashZipmap:
            var packed = try ZipmapReader(try reader.string())
            return try hash(&packed)
        case .hashZiplist:
            var packed = try ZiplistReader(try reader.string())
            return try hash(&packed)
        case .hashListpack:
            let bytes = try reader.string()
            let (entriesMax, bytesMax) = (limits.hashEntries, limits.hashValueBytes)
            if let list = ListpackReader.list(
                bytes, of: .fieldsAndValues, entriesMax: entriesMax, bytesMax: bytesMax, seed: seed)
            {
                return HashValue(page: list.page)
            }
            var packed = try ListpackReader(bytes)
            return try hash(&packed)
        case .hashExpiries, .hashExpiriesPreRelease, .valkeyHashExpiries: return try hashWithExpiries(type)
        case .hashListpackExpiries, .hashListpackExpiriesPreRelease: return try packedHashWithTTLs(type)
        case .hashTemplate, .hashTemplateListpack: return try hashWithTemplate(type)
        default:
            let count = try reader.count(bytesEach: 2)
            if count > limits.hashEntries {
                let (root, bytes) = try RDBTableLoader(reader, seed: seed, hasValues: true).table(count: count)
                return HashValue(table: root, bytes: bytes)
            }
            let hash = HashValue()
            for _ in 0..<count {
                let field = try reader.string()
                let value = try reader.string()
                if !hash.set(field, to: value, seed: seed, limits: limits) { throw .duplicate }
            }
            return hash
        }
    }

    private func hash<Reader: PackedReader>(_ packed: inout Reader) throws(RDBError) -> HashValue {
        if packed.remaining % 2 != 0 { throw .invalidPacking }
        let hash = HashValue()
        if packed.remaining / 2 > limits.hashEntries { hash.prepare(forBytes: Int.max, seed: seed, limits: limits) }
        while packed.remaining > 0 {
            let field = packed.next()
            let value = packed.next()
            let isNew = field.withBytes { name in
                value.withBytes { hash.set(name, to: $0, seed: seed, limits: limits) }
            }
            if !isNew { throw .duplicate }
        }
        return hash
    }

    // MARK: field TTLs, and field names that are stored separately (templates)

    /// An empty hash in the encoding for `count` fields.
    private func emptyHash(for count: Int) -> HashValue {
        let hash = HashValue()
        if count > limits.hashEntries { hash.prepare(forBytes: Int.max, seed: seed, limits: limits) }
        return hash
    }

    private func set(_ field: ByteView, to value: ByteView, expiryTime: Int64?, in hash: HashValue) throws(RDBError) {
        if !hash.set(field, to: value, seed: seed, limits: limits) { throw .duplicate }
        if let expiryTime { hash.setExpiry(expiryTime, ofField: field, seed: seed, now: Int64.min) }
    }

    private func hashWithExpiries(_ type: RDBType) throws(RDBError) -> HashValue {
        var earliest: Int64 = 1
        if type == .hashExpiries {
            earliest = try reader.integer(Int64.self)
            if earliest < 0 || earliest > FieldExpiries.expiryTimeMax { throw .invalidExpiryTime }
        }
        let count = try reader.count(bytesEach: type == .valkeyHashExpiries ? 10 : 3)
        let hash = emptyHash(for: count)
        for _ in 0..<count {
            // 0 for no TTL; otherwise the offset from the earliest expiry time, plus one. The pre-release type has the time
            // itself.
            let later = type == .valkeyHashExpiries ? 0 : try reader.number()
            let field = try reader.string()
            let value = try reader.string()
            var expiryTime: Int64?
            if type == .valkeyHashExpiries {
                let time = try reader.integer(Int64.self)
                if time < -1 { throw .invalidExpiryTime }
                // Valkey has no upper limit on field expiry times; here the limit is in the year 4199.
                expiryTime = time == -1 ? nil : min(time, FieldExpiries.expiryTimeMax)
            } else if later > 0 {
                if later - 1 > UInt64(FieldExpiries.expiryTimeMax - earliest) { throw .invalidExpiryTime }
                expiryTime = earliest + Int64(later - 1)
            }
            try set(field, to: value, expiryTime: expiryTime, in: hash)
        }
        return hash
    }

    private func packedHashWithTTLs(_ type: RDBType) throws(RDBError) -> HashValue {
        // Skip the earliest expiry time, which the fields' own times repeat.
        if type == .hashListpackExpiries { _ = try reader.integer(Int64.self) }
        var packed = try ListpackReader(try reader.string())
        if packed.remaining % 3 != 0 { throw .invalidPacking }
        let hash = emptyHash(for: packed.remaining / 3)
        while packed.remaining > 0 {
            let field = packed.next()
            let value = packed.next()
            let expiryTime = packed.next()
            guard expiryTime.isInteger, expiryTime.integer >= 0, expiryTime.integer <= FieldExpiries.expiryTimeMax else {
                throw .invalidExpiryTime
            }
            try set(field, to: value, expiryTime: expiryTime.integer == 0 ? nil : expiryTime.integer, in: hash)
        }
        return hash
    }

    /// Sets a field from listpack elements.
    private func set(_ field: PackedElement, to value: PackedElement, expiryTime: Int64?, in hash: HashValue) throws(RDBError) {
        let isNew = field.withBytes { name in value.withBytes { hash.set(name, to: $0, seed: seed, limits: limits) } }
        if !isNew { throw .duplicate }
        if let expiryTime { field.withBytes { hash.setExpiry(expiryTime, ofField: $0, seed: seed, now: Int64.min) } }
    }

    /// A hash whose field names precede its values.
    private func hashWithTemplate(_ type: RDBType) throws(RDBError) -> HashValue {
        let fields = try templateFields()
        let hash = emptyHash(for: fields.count)
        if type == .hashTemplate {
            for field in fields {
                let value = try reader.string()
                if !field.withView({ hash.set($0, to: value, seed: seed, limits: limits) }) { throw .duplicate }
            }
            return hash
        }
        var packed = try ListpackReader(try reader.string())
        // The first element is a template number that meant something only to the server that wrote it.
        if packed.remaining != fields.count + 1 { throw .invalidTemplate }
        _ = packed.next()
        for field in fields {
            let value = packed.next()
            let isNew = field.withView { field in value.withBytes { hash.set(field, to: $0, seed: seed, limits: limits) } }
            if !isNew { throw .duplicate }
        }
        return hash
    }

    private func templateFields() throws(RDBError) -> [[UInt8]] {
        var fields: [[UInt8]] = []
        switch try reader.number() {
        case 0:
            var packed = try ListpackReader(try reader.string())
            while packed.remaining > 0 { fields.append(packed.next().array) }
        case 1: for _ in 0..<(try reader.count()) { fields.append(try reader.string().array) }
        default: throw .invalidTemplate
        }
        return fields
    }
}
