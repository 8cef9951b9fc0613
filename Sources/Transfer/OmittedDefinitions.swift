import Client

/// The search indexes and rules of change streams that an exported RDB file lacks. With the indexes, only a Redis with the search module
/// could load it.
package struct OmittedDefinitions {
    let changeRules: Int
    let indexes: [String]

    package var fields: Fields { ["omittedSearchIndexes": indexes, "omittedChangeRules": changeRules] }

    /// Empty if there are none.
    package var text: String {
        let list: String = indexes.map { IndexDescription.quoted(Array($0.utf8)) }.joined(separator: ", ")
        var text: String = ""
        if !indexes.isEmpty {
            text += "the file lacks the search indexes \(list); create them with FT.CREATE, or use export --follow\n"
        }
        if changeRules > 0 {
            text += "the file lacks \(counted(changeRules, "change rule")), so a copy's change streams get no entries; "
            text += "create the rules of KV.CHANGES LIST there, or use export --follow\n"
        }
        return text
    }
}
