import Base

/// What FT.CREATE and FT.ALTER have said about an index.
///
/// Its stored form is the arguments of those commands. So the parser is part of the stored format, and must keep accepting what it
/// has accepted.
///
///     for each command: varint count | that many arguments (varint length, bytes)
package struct IndexDefinition {
    package private(set) var encoded: [UInt8] = []
    package private(set) var isJSON: Bool = false
    package private(set) var prefixes: [[UInt8]] = []
    /// A factor of every score.
    private(set) var score: Double = 1
    /// Nil for the default ones.
    private(set) var customStopWords: [[UInt8]]?
    private(set) var stopWords: WordSet = Words.defaultStopWords
    private(set) var fields: [Field] = []

    /// - Parameter arguments: those of FT.CREATE after the name.
    package init(arguments: [[UInt8]]) throws(SearchError) {
        var reader: ArgumentReader = ArgumentReader(arguments)
        while !reader.take("schema") {
            if reader.isAtEnd { throw SearchError("No schema found") }
            try takeOption(&reader)
        }
        if prefixes.isEmpty { prefixes = [[]] }
        try takeFields(&reader)
        store(arguments)
    }

    /// - Parameter arguments: those of FT.ALTER after SCHEMA ADD.
    package mutating func addFields(_ arguments: [[UInt8]]) throws(SearchError) {
        var reader: ArgumentReader = ArgumentReader(arguments)
        try takeFields(&reader)
        store(arguments)
    }

    package init(encoded: [UInt8]) throws(SearchError) {
        let commands: [[[UInt8]]] = encoded.withView { bytes in
            var reader: ByteReader = ByteReader(bytes)
            var commands: [[[UInt8]]] = []
            while reader.remaining > 0 {
                guard let arguments = reader.words() else { return [] }
                commands.append(arguments)
            }
            return commands
        }
        guard let first = commands.first else { throw SearchError("the stored definition of the index is malformed") }
        try self.init(arguments: first)
        for arguments in commands.dropFirst() { try addFields(arguments) }
    }

    private mutating func store(_ arguments: [[UInt8]]) {
        encoded += ByteBuffer.bytes { buffer in
            buffer.append(words: arguments)
        }
    }

    private mutating func takeOption(_ reader: inout ArgumentReader) throws(SearchError) {
        try reader.refuse([
            "filter", "language_field", "score_field", "payload_field", "temporary", "nooffsets", "nofields", "nofreqs",
            "skipinitialscan", "indexall",
        ])
        if reader.take("on") {
            isJSON = reader.take("json")
            if !isJSON && !reader.take("hash") { throw SearchError("ON takes HASH or JSON") }
        } else if reader.take("prefix") {
            prefixes += try reader.list()
            if prefixes.count > SearchLimits.prefixesMax {
                throw SearchError("an index has at most \(SearchLimits.prefixesMax) prefixes")
            }
        } else if reader.take("score") {
            score = try reader.number(in: 0...1)
        } else if reader.take("language") {
            try reader.requireEnglish()
        } else if reader.take("stopwords") {
            let words: [[UInt8]] = try reader.list().map { $0.withView(CaseFolding.folded) }
            customStopWords = words
            stopWords = WordSet(words)
        } else if !reader.take("maxtextfields") && !reader.take("nohl") {
            // Those two ask for what every index does: it takes more text fields, and has no highlighting.
            throw reader.unknownArgument
        }
    }

    private mutating func takeFields(_ reader: inout ArgumentReader) throws(SearchError) {
        if reader.isAtEnd { throw SearchError("Fields arguments are missing") }
        while !reader.isAtEnd {
            let field: Field = try Field(&reader, isJSON: isJSON)
            if position(of: field.name) != nil {
                throw SearchError("Duplicate field in schema - \(field.name.shown)", isDuplicateField: true)
            }
            if fields.count == SearchLimits.fieldsMax {
                throw SearchError("an index has at most \(SearchLimits.fieldsMax) fields")
            }
            fields.append(field)
        }
    }

    /// Tells the shards' answers about different indexes apart.
    package func fingerprint(name: [UInt8]) -> UInt64 { (name + encoded).withView { hash($0, seed: UInt64(name.count)) } }

    func position(of name: [UInt8]) -> Int? { fields.firstIndex { $0.name == name } }

    package func covers(_ key: ByteView) -> Bool {
        prefixes.contains { prefix in prefix.count <= key.count && prefix.withView(key.slice(0, prefix.count).equals) }
    }
}
