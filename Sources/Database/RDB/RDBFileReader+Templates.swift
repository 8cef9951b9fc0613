import Base

// Hash templates (Redis 8.10): a file stores shared field names once, and each hash refers to them by number. The reader inlines
// the names, as DUMP does, so that each value is self-contained.
extension RDBFileReader {
    /// A list of field names that several hashes share.
    struct HashTemplate {
        var count: Int
        /// The number of names and the names, as encoded in the file.
        var fields: ByteView
    }

    /// Reads a template and stores it.
    mutating func template() throws(RDBError) {
        let number = try reader.number()
        let start = reader.offset
        let count = try reader.count()
        try reader.skipStrings(count)
        if count == 0 || templates[number] != nil { throw .invalidTemplate }
        templates[number] = HashTemplate(count: count, fields: reader.slice(from: start, to: reader.offset))
    }

    /// Reads a value that refers to a template, and prepends the field names.
    func resolveTemplate(_ key: inout Key) throws(RDBError) {
        var start = reader.offset
        let template: HashTemplate?
        if key.type == .hashTemplateReference {
            template = templates[try reader.number()]
            start = reader.offset
            try reader.skipStrings(template?.count ?? 0)
            key.type = .hashTemplate
        } else {
            try reader.skipString()
            // The template number is the first element of the listpack.
            let values = RDBReader(reader.slice(from: start, to: reader.offset))
            template = try withExtendedLifetime(values) { () throws(RDBError) in
                var packed = try ListpackReader(try values.string())
                guard packed.remaining > 0, let number = UInt64(exactly: packed.next().integer) else { throw .invalidTemplate }
                return templates[number]
            }
            key.type = .hashTemplateListpack
        }
        guard let template else { throw .invalidTemplate }
        ownValue.removeAll()
        // Format 1: the names follow as separate strings.
        ownValue.append(byte: 1)
        ownValue.append(template.fields)
        ownValue.append(reader.slice(from: start, to: reader.offset))
        key.value = ownValue.view
        key.isValueInFile = false
    }
}
