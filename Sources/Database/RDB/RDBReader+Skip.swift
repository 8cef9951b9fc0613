import Base

// Skipping values without decoding them, for iterating over a file.
extension RDBReader {
    /// Skips a value of this type. Lengths are checked, contents are not.
    package func skipValue(_ type: RDBType) throws(RDBError) {
        switch type {
        case .string, .hashZipmap, .listZiplist, .setIntset, .sortedSetZiplist, .hashZiplist, .hashListpack, .sortedSetListpack,
            .setListpack, .hashListpackExpiriesPreRelease:
            try skipString()
        case .list, .set, .listQuicklist:
            try skipStrings(try count())
        case .hash:
            let count = try count(bytesEach: 2)
            try skipStrings(2 * count)
        case .hashExpiries:
            _ = try bytes(8)
            let count = try count(bytesEach: 3)
            for _ in 0..<count {
                _ = try number()
                try skipStrings(2)
            }
        case .hashExpiriesPreRelease:
            let count = try count(bytesEach: 3)
            for _ in 0..<count {
                _ = try number()
                try skipStrings(2)
            }
        case .valkeyHashExpiries:
            let count = try count(bytesEach: 10)
            for _ in 0..<count {
                try skipStrings(2)
                _ = try bytes(8)
            }
        case .hashListpackExpiries:
            _ = try bytes(8)
            try skipString()
        case .sortedSet:
            let count = try count(bytesEach: 2)
            for _ in 0..<count {
                try skipString()
                let length = try byte()
                if length < 253 { _ = try bytes(Int(length)) }
            }
        case .sortedSet2:
            let count = try count(bytesEach: 9)
            for _ in 0..<count {
                try skipString()
                _ = try bytes(8)
            }
        case .listQuicklist2:
            let count = try count(bytesEach: 2)
            for _ in 0..<count {
                _ = try number()
                try skipString()
            }
        case .streamListpacks, .streamListpacks2, .streamListpacks3, .streamListpacks4, .streamListpacks5:
            try skipStream(type.streamForm ?? 1)
        case .hashTemplateListpack:
            try skipFields()
            try skipString()
        case .hashTemplate: try skipStrings(try skipFields())
        case .array: try skipArray()
        case .valkeyPathHash:
            let paths = try count(bytesEach: 2)
            for _ in 0..<paths {
                try skipString()
                try skipStrings(2 * (try count(bytesEach: 2)))
            }
        case .bitmap:
            _ = try number()
            try skipString()
        case .setListpackExpiries:
            _ = try bytes(8)
            try skipString()
        case .setExpiries:
            _ = try bytes(8)
            let count = try count(bytesEach: 2)
            for _ in 0..<count {
                _ = try number()
                try skipString()
            }
        case .rate: _ = try number()
        case .keyDBSchedule:
            try skipString()
            _ = try bytes(16)
            for _ in 0..<2 { try skipStrings(try count()) }
        case .module2:
            _ = try number()
            try skipModuleParts()
        case .modulePreRelease, .hashTemplateReference, .hashTemplateListpackReference:
            throw .unsupportedType(type.byte)
        }
    }

    func skipStrings(_ count: Int) throws(RDBError) {
        for _ in 0..<count { try skipString() }
    }

    func skipNumbers(_ count: Int) throws(RDBError) {
        for _ in 0..<count { _ = try number() }
    }

    private func skipStream(_ form: Int) throws(RDBError) {
        try skipStrings(2 * (try count(bytesEach: 2)))
        // Length and last ID; then in the newer forms the first ID, the largest deleted one, and how many were ever added.
        try skipNumbers(form == 1 ? 3 : 8)
        let groups = try count()
        for _ in 0..<groups {
            try skipString()
            try skipNumbers(form == 1 ? 2 : 3)
            let pending = try count(bytesEach: 25)
            for _ in 0..<pending {
                _ = try bytes(24)
                _ = try number()
            }
            let consumers = try count()
            for _ in 0..<consumers {
                try skipString()
                _ = try bytes(form >= 3 ? 16 : 8)
                _ = try bytes(16 * (try count(bytesEach: 16)))
            }
            if form >= 5 { _ = try bytes(16 * (try count(bytesEach: 16))) }
        }
        if form >= 4 { try skipProducerDeduplicationState() }
    }

    /// Skips a stream's producer deduplication state: its duration and size limits; for each producer its name, and a name and an
    /// ID for each entry; and two counts.
    func skipProducerDeduplicationState() throws(RDBError) {
        try skipNumbers(2)
        let producers = try count(bytesEach: 2)
        for _ in 0..<producers {
            try skipString()
            let entries = try count(bytesEach: 3)
            for _ in 0..<entries {
                try skipString()
                try skipNumbers(2)
            }
        }
        try skipNumbers(2)
    }

    /// Skips a hash template's field names and returns their number.
    @discardableResult
    private func skipFields() throws(RDBError) -> Int {
        switch try number() {
        case 0: return try ListpackReader(try string()).remaining
        case 1:
            let count = try count()
            try skipStrings(count)
            return count
        default: throw .invalidTemplate
        }
    }

    private func skipArray() throws(RDBError) {
        let count = try count(bytesEach: 3)
        // The optional index of the next insertion.
        if try number() == 1 { _ = try number() }
        for _ in 0..<count {
            _ = try number()
            switch try number() {
            case 0, 3: try skipString()
            case 1, 2: _ = try bytes(8)
            default: throw .invalidLength
            }
        }
    }

    /// Skips a module's data: parts, each preceded by a type opcode, up to an end marker.
    ///
    /// - Returns: whether every part is the integer 0.
    @discardableResult package func skipModuleParts() throws(RDBError) -> Bool {
        var isZero: Bool = true
        while true {
            switch try number() {
            case 0: return isZero
            case 1, 2: if try number() == 0 { continue }
            case 3: _ = try bytes(4)
            case 4: _ = try bytes(8)
            case 5: try skipString()
            default: throw .invalidLength
            }
            isZero = false
        }
    }
}
