import Base
import ReferenceModel

/// The checks of the ACL subcommands whose replies the model leaves open.
extension Conversation {
    func checkReport(_ reply: Reply, to request: Request) throws(Violation) {
        let words: Words = request.words
        if words[0] != "ACL" || reply.isError || session.queued != nil { return }
        let isRight: Bool =
            switch (words[1], reply) {
            case ("LOG", .array(let entries)): isDenialLog(entries, countMax: words.count > 2 ? Int(words[2]) ?? 0 : 10)
            case ("CAT", .array(let names)):
                words.count == 2
                    ? CommandNeeds.categories.allSatisfy { names.contains(.text($0)) }
                    : CommandNeeds.membership(in: words[2]).allSatisfy { names.contains(.text($0.name)) == $0.isMember }
            case ("GENPASS", .bulk(let digits)):
                digits.count == ((words.count > 2 ? Int(words[2]) ?? 0 : 256) + 3) / 4
                    && digits.allSatisfy("0123456789abcdef".utf8.contains)
            case ("SAVE", _): timeline.users.states(from: freshIndex(for: request)).contains { $0.file == link.savedUsers }
            default: !["LOG", "CAT", "GENPASS"].contains(words[1])
            }
        if !isRight { throw mismatch(request, "gets \(reply), which is wrong; its last denial was \(login.denial)", .access) }
    }

    /// Whether the entries are well-formed and distinct, and include the connection's last denial unless newer ones fill the reply.
    private func isDenialLog(_ entries: [Reply], countMax: Int) -> Bool {
        let names: [String] = [
            "count", "reason", "context", "object", "username", "age-seconds", "client-info", "entry-id", "timestamp-created",
            "timestamp-last-updated",
        ]
        var records: [[Reply]] = []
        for entry in entries {
            guard case .array(let fields) = entry, fields.count == 2 * names.count,
                names.indices.allSatisfy({ fields[2 * $0] == .text(names[$0]) }), fields[1].wholeNumber ?? 0 > 0
            else { return false }
            records.append(names.indices.map { fields[2 * $0 + 1] })
        }
        if entries.count > countMax || Set(records.map { $0[7] }).count < records.count { return false }
        return login.denial.isEmpty || entries.count == countMax
            || records.contains { record in
                login.denial.allSatisfy { record[names.firstIndex(of: $0.name) ?? 0] == .text($0.value) }
            }
    }
}
