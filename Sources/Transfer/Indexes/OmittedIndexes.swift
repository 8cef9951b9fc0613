import Client

/// The search indexes that an exported RDB file lacks. With them, only a Redis with the search module could load it.
package struct OmittedIndexes {
    let names: [String]

    package var fields: Fields { ["omittedSearchIndexes": names] }

    /// Empty if there are none.
    package var text: String {
        if names.isEmpty { return "" }
        let list: String = names.map { IndexDescription.quoted(Array($0.utf8)) }.joined(separator: ", ")
        return "the file lacks the search indexes \(list); create them with FT.CREATE, or use export --follow\n"
    }
}
