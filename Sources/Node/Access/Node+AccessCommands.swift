import Base
import Database
import RESP

/// The subcommands of ACL that a node answers by itself.
extension Node {
    func runAccessCommand(_ local: LocalCommand, _ connection: ClientConnection) {
        if arguments.count > 3 { return CommandTable.subcommandSyntaxError(container: "ACL", arguments[1], connection.writer) }
        switch local {
        case .aclCategories: listCategories(connection)
        case .aclGeneratePassword: generatePassword(connection)
        case .aclLoad, .aclSave: useFile(connection, saves: local == .aclSave)
        case .aclLog: showDenials(connection)
        case .aclWhoAmI: userName(of: connection).withView { connection.writer.bulk($0) }
        default: CommandHelp.reply("ACL", Node.accessHelp, connection.writer)
        }
    }

    private func listCategories(_ connection: ClientConnection) {
        var names = CommandCategories.names.map { $0.1.description }
        if arguments.count == 3 {
            guard let category = CommandCategories.named(arguments[2].text.lowercased()) else {
                return replyError(connection, "ERR Unknown category '\(arguments[2].text.prefix(128))'")
            }
            names = table.commands(in: category).map(\.fullName)
        }
        connection.writer.array(names.count)
        for name in names { connection.writer.bulk(text: name) }
    }

    private func generatePassword(_ connection: ClientConnection) {
        guard let bits = number(connection, or: 256) else { return }
        if bits <= 0 || bits > 4096 {
            return replyError(
                connection,
                "ERR ACL GENPASS argument must be the number of bits for the output password, a positive number up to 4096")
        }
        if options.access.secret.isEmpty { return replyError(connection, "ERR this node was given no random bytes") }
        var digits: [UInt8] = []
        while digits.count * 4 < bits {
            access.passwordsMade += 1
            digits += Rules.digits(SHA256.hmac(key: options.access.secret, message: Array(String(access.passwordsMade).utf8)))
        }
        digits.withView { connection.writer.bulk($0.slice(0, (bits + 3) / 4)) }
    }

    private func showDenials(_ connection: ClientConnection) {
        if arguments.count == 3 && arguments[2].equalsIgnoringCase("reset") {
            access.log.reset()
            return connection.writer.ok()
        }
        guard let count = number(connection, or: 10) else { return }
        access.log.write(max(0, count), now: now.wall.milliseconds, to: connection.writer)
    }

    /// The number behind the subcommand; nil after the error was replied.
    private func number(_ connection: ClientConnection, or usual: Int) -> Int? {
        if arguments.count == 2 { return usual }
        if let number = parseInteger(arguments[2]) { return Int(number) }
        replyError(connection, "ERR value is not an integer or out of range")
        return nil
    }

    // MARK: the file

    private func useFile(_ connection: ClientConnection, saves: Bool) {
        guard let path = options.access.filePath else {
            return replyError(
                connection,
                "ERR This Redis instance is not configured to use an ACL file. Users are stored with the data; for a file of them, start kvd with --aclfile"
            )
        }
        connection.waiting = .file
        effects.usersFiles.append(
            UsersFileJob(connection: connection.id, path: path, text: saves ? group.machine.users.text : nil))
    }

    func usersFileDone(_ id: ConnectionID, _ outcome: UsersFileJob.Outcome) {
        guard let connection = clients[id.rawValue], !connection.isClosing else { return }
        connection.waiting = nil
        switch outcome {
        case .written: connection.writer.ok()
        case .failed(let reason): replyError(connection, "ERR \(reason)")
        case .read(let text): text.withView { load($0, for: connection) }
        }
        noteOwed(connection)
        answered(connection)
        resumeWhenIdle(connection)
    }

    private func load(_ text: ByteView, for connection: ClientConnection) {
        if isRefusingCommands { return replyError(connection, group.refusal.description) }
        do {
            let users = try Users(
                text: text, path: options.access.filePath ?? "", grantsChannels: group.machine.accessParameters.grantsChannels,
                table: table)
            readArguments.replace(with: [[Notice.usersLoaded.rawValue], users.text])
            gatherProposal(.notice, readArguments, connection, database: 0)
            if connection.skipsReply { connection.skippedProposal = group.proposals.nextNumber - 1 }
        } catch {
            replyError(connection, "ERR \(error); no user was changed")
        }
    }

    private static let accessHelp = [
        "CAT [<category>]", "    The categories, or the commands of one.",
        "DELUSER <username> [<username> ...]", "    Delete users and close their connections, on all nodes.",
        "DRYRUN <username> <command> [<arg> ...]", "    Say whether a user may run a command, without running it.",
        "GENPASS [<bits>]", "    A random password, of 256 bits unless another number is given.",
        "GETUSER <username>", "    The rules of a user.",
        "LIST", "    All users with their rules, as a file of users has them.",
        "LOAD", "    Replace the users of the cluster with those in this node's file.",
        "LOG [<count> | RESET]", "    What this node's clients were refused lately.",
        "SAVE", "    Write the users to this node's file.",
        "SETUSER <username> [<rule> ...]", "    Make or change a user, on all nodes.",
        "USERS", "    The names of all users.",
        "WHOAMI", "    The name of this connection's user.",
    ]
}
