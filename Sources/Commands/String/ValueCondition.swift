import Base
import Database
import RESP

/// The options IFEQ, IFNE, IFDEQ and IFDNE of SET and DELEX. They compare a stored string, or its digest, with an argument.
enum ValueCondition {
    case equal, notEqual, digestEqual, digestNotEqual

    static let syntax: String = "IFEQ ifeq-value | IFNE ifne-value | IFDEQ ifdeq-digest | IFDNE ifdne-digest"
    private static let digestDigits: Int = 16

    init?(_ word: ByteView) {
        if word.equalsIgnoringCase("ifeq") {
            self = .equal
        } else if word.equalsIgnoringCase("ifne") {
            self = .notEqual
        } else if word.equalsIgnoringCase("ifdeq") {
            self = .digestEqual
        } else if word.equalsIgnoringCase("ifdne") {
            self = .digestNotEqual
        } else {
            return nil
        }
    }

    /// Whether the condition is IFNE or IFDNE. An absent key meets these conditions.
    var isNegated: Bool { self == .notEqual || self == .digestNotEqual }

    /// Whether a stored string meets the condition. Returns nil after replying with an error.
    func isMet(by entry: StoredKey, _ operand: ByteView, _ execution: Execution) -> Bool? {
        if self == .equal || self == .notEqual { return execution.text(of: entry).equals(operand) != isNegated }
        // As in Redis, only the length is validated. An operand with non-hexadecimal characters matches no digest.
        if operand.count != ValueCondition.digestDigits {
            execution.reply.error("ERR must be exactly 16 hexadecimal characters")
            return nil
        }
        let digest: [UInt8] = ValueCondition.digest(of: entry, execution)
        return digest.elementsEqual(operand.rawBuffer) { $0 == lowercased($1) } != isNegated
    }

    /// The XXH3 hash of a stored string, in lower-case hexadecimal digits.
    static func digest(of entry: StoredKey, _ execution: Execution) -> [UInt8] {
        let text: ByteView = execution.text(of: entry)
        execution.scriptMeter.passed(bytes: text.count)
        return Array(String(hexadecimal: XXH3.hash(text), digits: digestDigits).utf8)
    }
}
