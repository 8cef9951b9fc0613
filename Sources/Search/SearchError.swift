import Base

/// Why a command was refused.
package struct SearchError: Error, Equatable {
    /// A sentence for an error reply, without an error code.
    package let message: String
    package let isDuplicateField: Bool

    package init(_ message: String, isDuplicateField: Bool = false) {
        self.message = message
        self.isDuplicateField = isDuplicateField
    }

    static func unsupported(_ feature: String) -> SearchError { SearchError("search does not support \(feature)") }
}

extension [UInt8] {
    /// The beginning of a client's word, for an error text.
    package var shown: String { String(decoding: prefix(128).map { $0 < 0x20 ? 0x20 : $0 }, as: UTF8.self) }

    /// - Parameter keyword: in lower case.
    func isKeyword(_ keyword: StaticString) -> Bool { withView { $0.equalsIgnoringCase(keyword) } }
}
