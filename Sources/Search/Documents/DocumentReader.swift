import Base
import JSON
import RESP

/// Turns keys into `Document`s. The result depends only on the definition and the key's value.
final class DocumentReader {
    let definition: IndexDefinition
    /// False if only the validity of the documents is wanted. No tag or word affects that.
    var keepsStrings: Bool = true
    private let output: ByteBuffer = ByteBuffer()
    private let fieldValue: ByteBuffer = ByteBuffer()
    private let word: ByteBuffer = ByteBuffer()
    private let json: JSONContext = JSONContext(seed: 0)
    /// If the last document was invalid, the position of the field that made it so.
    private(set) var lastField: Int = 0
    private var wordCount: Int = 0
    /// The size of the values that were taken from the key.
    private var inputBytes: Int = 0

    init(_ definition: IndexDefinition) { self.definition = definition }

    /// The result is valid until the next call.
    func read(_ record: Record, at key: ByteView, _ meter: WorkMeter) -> Document {
        output.removeAll()
        output.append(integer: record.version ?? 0)
        output.append(zeros: 8)
        output.append(integer: UInt32(key.count))
        output.append(key)
        let (table, pathSteps): (Int, Int) = (output.count, json.steps)
        output.append(zeros: 4 * definition.fields.count + 4)
        wordCount = 0
        inputBytes = 0
        json.limits.stepsMax = pathSteps + SearchLimits.pathStepsMax
        let isValid: Bool = definition.fields.indices.allSatisfy { position in
            output.overwrite(at: table + 4 * position, integer: UInt32(output.count))
            lastField = position
            return append(definition.fields[position], of: record)
        }
        meter.add(40 + 30 * definition.fields.count + 30 * wordCount + output.count / 8 + json.steps - pathSteps)
        if isValid {
            output.overwrite(at: table + 4 * definition.fields.count, integer: UInt32(output.count))
            output.overwrite(at: 12, integer: UInt32(wordCount))
        } else {
            output.truncate(to: table)
        }
        output.overwrite(at: 8, integer: UInt32(output.count))
        return Document(start: output.view.start)
    }

    /// The first string of a tag or text field, as SORTBY compares it.
    func sortText(of field: Field, in record: Record, _ meter: WorkMeter) -> [UInt8]? {
        let pathSteps: Int = json.steps
        json.limits.stepsMax = pathSteps + SearchLimits.pathStepsMax
        let text: [UInt8]?
        switch record.content {
        case .hash(let hash): text = hash.value(of: field.identifier)
        case .json(let document):
            text = withExtendedLifetime(document) { values(of: field, in: document)?.first.flatMap { string($0, field) } }
        }
        meter.add(60 + (text?.count ?? 0) / 8 + json.steps - pathSteps)
        return text
    }

    // MARK: fields

    /// These return false if a value doesn't suit the field.
    private func append(_ field: Field, of record: Record) -> Bool {
        switch record.content {
        case .hash(let hash):
            defer { fieldValue.removeAll() }
            guard hash.append(valueOf: field.identifier, to: fieldValue) else { return true }
            return admit(bytes: fieldValue.count) && append(fieldValue.view, to: field, isFirst: true)
        case .json(let document):
            return withExtendedLifetime(document) {
                values(of: field, in: document)?.enumerated().allSatisfy { append($1, to: field, isFirst: $0 == 0) } ?? false
            }
        }
    }

    private func admit(bytes: Int) -> Bool {
        inputBytes += bytes
        return inputBytes <= SearchLimits.documentBytesMax
    }

    /// The matches of the field's path without nulls. Except for a vector, an array stands for its elements.
    private func values(of field: Field, in document: JSONDocument) -> [JSONNode]? {
        guard let path = field.path, let matches = try? document.select(path, json) else { return nil }
        var values: [JSONNode] = []
        for match in matches {
            if match.type != .array || field.kind == .vector {
                values.append(match)
            } else {
                guard (try? json.charge(match.count)) != nil else { return nil }
                for child in match.children { values.append(child.value) }
            }
        }
        return values.filter { $0.type != .null }
    }

    private func string(_ value: JSONNode, _ field: Field) -> [UInt8]? {
        if field.kind == .tag, let boolean = value.boolean { return Array((boolean ? "true" : "false").utf8) }
        return value.type == .string ? value.withBytes { $0.array } : nil
    }

    private func append(_ value: JSONNode, to field: Field, isFirst: Bool) -> Bool {
        if !admit(bytes: value.encodedBytes + (field.kind == .vector ? field.vector.storedBytes : 8)) { return false }
        if field.kind != .numeric && field.kind != .vector {
            return string(value, field)?.withView { append($0, to: field, isFirst: isFirst) } ?? false
        }
        if isFirst { output.append(count: 0) }
        if field.kind == .numeric {
            guard let number = value.number else { return false }
            output.append(double: number.double)
            return true
        }
        guard value.type == .array, value.count == field.vector.dimensions else { return false }
        return field.vector.append(numbers: value.children.compactMap { $0.value.number?.double }, to: output)
    }

    private func append(_ text: ByteView, to field: Field, isFirst: Bool) -> Bool {
        let isString: Bool = field.kind == .tag || field.kind == .text
        if !keepsStrings && isString { return true }
        if isFirst {
            let kept: ByteView = field.isSortable && isString ? text : .empty
            if field.sortsFolded { CaseFolding.append(word: kept, to: output) } else { output.append(word: kept) }
        }
        switch field.kind {
        case .tag: appendTags(text, field)
        case .text: appendWords(text, field, isFirst: isFirst)
        case .numeric:
            guard let number = parseDouble(text) else { return false }
            output.append(double: number)
        case .geo:
            guard let point = GeoPoint(text: text) else { return false }
            output.append(double: point.longitude)
            output.append(double: point.latitude)
        case .vector: return field.vector.append(blob: text, to: output)
        }
        return true
    }

    private func appendTags(_ text: ByteView, _ field: Field) {
        func append(_ tag: ByteView) {
            if tag.isEmpty && !field.indexesEmpty { return }
            if field.isCaseSensitive { output.append(word: tag) } else { CaseFolding.append(word: tag, to: output) }
        }
        func isSpace(_ byte: UInt8) -> Bool { byte == 0x20 || (0x09...0x0D).contains(byte) }
        guard let separator = field.separator else { return append(text) }
        var next: Int = 0
        while next <= text.count {
            var (start, end): (Int, Int) = (
                next, next == text.count ? next : text.firstIndex(of: separator, from: next) ?? text.count
            )
            next = end + 1
            while start < end && isSpace(text[start]) { start += 1 }
            while start < end && isSpace(text[end - 1]) { end -= 1 }
            append(text.slice(start, end - start))
        }
    }

    private func appendWords(_ text: ByteView, _ field: Field, isFirst: Bool) {
        func append(_ word: ByteView, stem: ByteView) {
            output.append(word: word)
            output.append(word: stem.equals(word) ? .empty : stem)
        }
        if !field.isIndexed { return }
        if !isFirst { Token.boundary.withView { append(.empty, stem: $0) } }
        if text.isEmpty && field.indexesEmpty { append(.empty, stem: .empty) }
        let isStemmed: Bool = field.isStemmed
        Words.forEach(in: text, word: word) { word in
            if definition.stopWords.contains(word) { return }
            wordCount += 1
            if isStemmed { Stemmer.withStem(of: word) { append(word, stem: $0) } } else { append(word, stem: word) }
        }
    }
}
