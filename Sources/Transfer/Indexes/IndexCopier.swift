import Client
import RESP

/// Gives the target of a mirror the search indexes and aliases of its source. No server reports their changes, so it polls.
///
/// It drops only indexes that it has seen in the source. Any other may be one that an import left out, or its substitute.
final class IndexCopier {
    static let consentFlag: String = "--allow-missing-aliases"

    /// Whether the target may have been sent a command that it has not answered.
    private(set) var isWriting: Bool = false
    /// The source's indexes that the target lacks, by the last attempt.
    private(set) var leftOut: Set<String> = []
    /// Whether such an index stops the mirror.
    private let isStrict: Bool
    private let allowsMissingAliases: Bool
    private let progress: MirrorProgress
    private var wanted: [IndexDescription] = []
    private var copied: Set<[UInt8]> = []
    private var copiedAliases: Set<[UInt8]> = []
    /// The definitions that each server of the target has accepted.
    private var accepted: [Address: [[UInt8]: IndexDescription]] = [:]
    /// False for a Redis that has refused FT._LIST, until the next resync.
    private var polls: Bool = true

    init(isStrict: Bool, allowsMissingAliases: Bool, _ progress: MirrorProgress) {
        self.allowsMissingAliases = allowsMissingAliases
        self.isStrict = isStrict
        self.progress = progress
    }

    /// Names what can't be copied, and changes nothing. Database 0 must be selected.
    func check(_ source: MirrorSide, _ target: MirrorSide, mayReplace: Bool) throws(MirrorError) {
        guard let indexes = try read(source), !indexes.isEmpty else { return }
        let present: IndexList = try list(target.first)
        for index in try admit(indexes, present, target) where !mayReplace {
            if present[index.name]?.hasDefinition(of: index) != false { continue }
            throw .fatal("\(target.name) has another search index named \(index.label); --replace overwrites it")
        }
    }

    /// Returns whether it has changed the target.
    ///
    /// - Parameter readsTarget: false if the target is known to have what the last call saw.
    func copy(_ copier: KeyCopier, readsTarget: Bool) throws(MirrorError) -> Bool {
        if !polls && !readsTarget { return false }
        let database: Int = copier.database
        try copier.select(0)
        var differs: Bool = false
        if let indexes = try read(copier.source), readsTarget || indexes != wanted || !leftOut.isEmpty {
            leftOut = []
            var names: Set<[UInt8]> = []
            for link in copier.target.links where try update(link, of: copier.target, to: indexes, &names) { differs = true }
            wanted = indexes
            copied = names
            accepted = accepted.mapValues { $0.filter { names.contains($0.key) } }
            copiedAliases = Set(indexes.flatMap { $0.aliases ?? [] })
        }
        try copier.select(database)
        return differs
    }

    // MARK: reading

    private func ask(_ link: MirrorLink, _ command: Words) throws(MirrorError) -> Reply {
        link.writer.command(command)
        let reply: Reply = try link.reply()
        if reply.isTemporaryError { throw link.refusal(of: String(decoding: command[0], as: UTF8.self), reply) }
        return reply
    }

    private func list(_ link: MirrorLink) throws(MirrorError) -> IndexList {
        try IndexList { (command: Words) throws(MirrorError) in try ask(link, command) }
    }

    /// Nil if the source doesn't list its indexes.
    private func read(_ source: MirrorSide) throws(MirrorError) -> [IndexDescription]? {
        var indexes: [IndexDescription] = []
        for link in source.links {
            let list: IndexList = try list(link)
            polls = source.isCoracle || list.refusal == nil
            if list.lacksSearch { return nil }
            if let error = list.refusal?.text {
                let info: ServerInfo = ServerInfo(try link.attempt("INFO", source.isCoracle ? "coracle" : "modules").text ?? "")
                if info.number("search_indexes") + info.number("search_number_of_indexes") > 0 {
                    progress.warnOnce(
                        "search indexes are not copied, because \(link.name) doesn't list them: \(printable(error))")
                }
                return nil
            }
            indexes += list.indexes.filter { (index: IndexDescription) in !indexes.contains { $0.name == index.name } }
        }
        if indexes.contains(where: { $0.aliases == nil }) {
            let problem: String =
                "Redis doesn't show whether its search indexes have \(IndexList.hiddenFeatures), so those are not copied. "
            if !allowsMissingAliases { throw .fatal(problem + "To accept that, add \(IndexCopier.consentFlag)") }
            progress.warnOnce(problem + "Add any aliases with FT.ALIASADD")
        }
        return indexes
    }

    /// The indexes that the target can take, as far as that is known beforehand.
    private func admit(_ indexes: [IndexDescription], _ present: IndexList, _ target: MirrorSide) throws(MirrorError)
        -> [IndexDescription]
    {
        let problems: [String?] = IndexDescription.problems(of: indexes).map { present.obstacle ?? $0 }
        try leaveOut(zip(indexes, problems).compactMap { index, problem in problem.map { (index, $0) } })
        return zip(indexes, problems).filter { $0.1 == nil }.map(\.0)
    }

    private func leaveOut(_ indexes: [(index: IndexDescription, reason: String)]) throws(MirrorError) {
        let lines: [String] = indexes.map { printable("the search index \($0.index.label) can't be copied: \($0.reason)") }
        if isStrict && !lines.isEmpty {
            throw .fatal(lines.joined(separator: "\n") + "\nTo leave out such indexes, add --skip-unsupported")
        }
        for line in lines { progress.warnOnce(line) }
        leftOut.formUnion(indexes.map(\.index.label))
    }

    // MARK: writing

    /// - Parameter names: gets the indexes that the target has afterwards.
    private func update(_ link: MirrorLink, of target: MirrorSide, to indexes: [IndexDescription], _ names: inout Set<[UInt8]>)
        throws(MirrorError) -> Bool
    {
        let present: IndexList = try list(link)
        let admitted: [IndexDescription] = try admit(indexes, present, target)
        var differs: Bool = false
        func send(_ command: Words) throws(MirrorError) -> String? {
            isWriting = true
            let reply: Reply = try ask(link, command)
            isWriting = false
            differs = differs || !reply.isError
            return reply.isError
                ? "\(link.name) refused \(String(decoding: command[0], as: UTF8.self)): \(reply.text ?? "")" : nil
        }
        let aliases: Set<[UInt8]> = Set(indexes.flatMap { $0.aliases ?? [] })
        let listed: Words = admitted.filter { $0.aliases != nil }.flatMap { present[$0.name]?.aliases ?? [] }
        for alias in copiedAliases.union(listed).subtracting(aliases) where try index(of: alias, link) != nil {
            if let error = try send(Words("FT.ALIASDEL") + [alias]) { throw .fatal(printable(error)) }
        }
        for index in present.indexes where !admitted.contains(where: { $0.name == index.name }) {
            if copied.contains(index.name) {
                if let error = try send(IndexDescription.drop(index.name)) { throw .fatal(printable(error)) }
            } else if !indexes.contains(where: { $0.name == index.name }) {
                progress.warnOnce("\(link.name) keeps its search index \(index.label), which the source lacks")
            }
        }
        for index in admitted {
            var error: String?
            var commands: [Words] = index.commands(replacing: present[index.name])
            // A newer Redis may show more than it was given. Rebuilding the index each time would keep the export from finishing.
            if !target.isCoracle && !commands.isEmpty && present[index.name] != nil,
                accepted[link.address]?[index.name]?.hasDefinition(of: index) == true
            {
                progress.warnOnce("\(link.name) shows another definition of the search index \(index.label) than it was given")
                commands = []
            }
            for command in commands where error == nil { error = try send(command) }
            accepted[link.address, default: [:]][index.name] = error == nil ? index : nil
            for command in index.aliasCommands where error == nil {
                if try self.index(of: command[1], link) != index.name { error = try send(command) }
            }
            if let error { try leaveOut([(index, error)]) }
            names.insert(index.name)
            copied.insert(index.name)
        }
        return differs
    }

    /// Nil if the server has no such alias.
    private func index(of alias: [UInt8], _ link: MirrorLink) throws(MirrorError) -> [UInt8]? {
        switch try ask(link, Words("FT.INFO") + [alias]).value(named: "index_name") {
        case .simple(let name)?, .bulk(let name)?: name == alias ? nil : name
        default: nil
        }
    }
}
