import Base
import RESP

/// Reads the keywords and operands of a command.
struct ArgumentReader {
    private let words: [[UInt8]]
    private var position: Int = 0
    /// The last keyword that was taken.
    private var option: String = "the command"

    init(_ words: [[UInt8]]) { self.words = words }

    var isAtEnd: Bool { position == words.count }

    mutating func take(_ keyword: StaticString) -> Bool {
        guard !isAtEnd, words[position].isKeyword(keyword) else { return false }
        position += 1
        option = keyword.description.uppercased()
        return true
    }

    /// Throws if the next word is one of these options of Redis.
    mutating func refuse(_ keywords: [StaticString]) throws(SearchError) {
        for keyword in keywords where take(keyword) { throw .unsupported(option) }
    }

    mutating func word() throws(SearchError) -> [UInt8] {
        if isAtEnd { throw SearchError("\(option) lacks an argument") }
        position += 1
        return words[position - 1]
    }

    mutating func integer(in range: ClosedRange<Int>) throws(SearchError) -> Int {
        guard let value = try word().withView(parseInteger), range.contains(Int(value)) else {
            throw SearchError("\(option) takes an integer from \(range.lowerBound) to \(range.upperBound)")
        }
        return Int(value)
    }

    mutating func number(in range: ClosedRange<Double>) throws(SearchError) -> Double {
        guard let value = try word().withView(parseDouble), range.contains(value) else {
            throw SearchError(
                "\(option) takes a number from \(formatDouble(range.lowerBound)) to \(formatDouble(range.upperBound))")
        }
        return value
    }

    /// A count, and that many words.
    mutating func list() throws(SearchError) -> [[UInt8]] {
        guard let count = try word().withView(parseInteger), count >= 0, count <= words.count - position else {
            throw SearchError("\(option) takes a count, and then that many arguments")
        }
        position += Int(count)
        return Array(words[position - Int(count)..<position])
    }

    mutating func requireEnglish() throws(SearchError) {
        let language: [UInt8] = try word()
        if !language.isKeyword("english") { throw .unsupported("the language '\(language.shown)'") }
    }

    var unknownArgument: SearchError { SearchError("Unknown argument `\(isAtEnd ? "" : words[position].shown)`") }
}
