import ArgumentParsing
import Base
import Client
import Database
import Storage

/// Turns the records of a log into the lines that the options of `kvctl log inspect` ask for.
struct LogListing {
    private let isJSON: Bool
    private let isBrief: Bool
    private let showsOnlyCommands: Bool
    private let shortens: Bool
    private let firstIndex: LogIndex
    private let search: CommandSearch?
    private var lister: CommandLister
    /// The last entry seen.
    private var lastIndex: LogIndex = .zero

    init(_ values: Values, search: CommandSearch?) {
        self.search = search
        isJSON = values[Tool.json]
        isBrief = values[Tool.brief]
        showsOnlyCommands = values[Tool.commandsOnly] || search != nil
        shortens = !values[Tool.full]
        firstIndex = LogIndex(values[ifGiven: Tool.fromIndex] ?? 0)
        lister = CommandLister(shortens: shortens, search: search)
    }

    /// The lines for the next record; may be empty.
    mutating func lines(for record: InspectedRecord) -> String {
        if isBrief { return record.kind == .segment || record.verdict != .good ? line(record) : "" }
        guard record.kind == .entry, let index = record.index else {
            let isShown = lastIndex >= firstIndex || record.kind == .segment || record.verdict != .good
            return isShown && !showsOnlyCommands ? line(record) : ""
        }
        var text = ""
        if index <= lastIndex {
            if lastIndex >= firstIndex { text = overwriteNote(from: index) }
            // The overwritten commands never executed, so their next appearance is not a duplicate.
            lister = CommandLister(shortens: shortens, search: search)
        }
        lastIndex = index
        // Earlier entries are decoded too: they may hold the first fragments of a large command.
        let listed = record.payload?.withView { lister.list($0) }
        if index < firstIndex { return text }
        guard let (time, commands) = listed else {
            if !showsOnlyCommands { text += line(record) }
            if record.payload != nil { Console.error("the commands of entry \(index) can't be decoded\n") }
            return text
        }
        if isJSON {
            let list: [Fields] = commands.map { CommandText.fields($0, index: index, time: time) }
            if showsOnlyCommands { return text + list.map(\.line).joined() }
            return text + (LogText.fields(record) + ["time": time, "commands": list]).line
        }
        if !showsOnlyCommands { text += line(record) }
        let indent = showsOnlyCommands ? "" : String(repeating: " ", count: 14)
        return text + commands.map { indent + CommandText.line($0, index: index, time: time) }.joined()
    }

    private func line(_ record: InspectedRecord) -> String { isJSON ? LogText.fields(record).line : LogText.line(record) }

    private func overwriteNote(from index: LogIndex) -> String {
        if !isJSON { return "entries \(index) to \(lastIndex) above were never committed: a new leader overwrote them\n" }
        let fields: Fields = ["kind": "overwritten", "index": index, "lastIndex": lastIndex]
        return showsOnlyCommands ? fields.line : ""
    }
}
