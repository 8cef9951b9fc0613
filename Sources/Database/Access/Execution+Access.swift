import Base
import RESP

/// Rights at the moment at which a command is carried out. Items of the log name their user, so all nodes judge alike.
extension Execution {
    /// False where the command at work needs no look: so it is in a cluster without users.
    @inline(__always) package var checksRights: Bool { item.user != 0 || access.restrictsDefault }

    /// Why the user of the item at work may not run a command.
    package func denial(of command: Command, _ words: Arguments) -> Denial? {
        guard let user = access.users[id: item.user] else {
            return Array(command.fullName.utf8).withView { Denial(.command, $0, user: Array("(deleted)".utf8)) }
        }
        return user.denial(of: command, words, table)
    }

    /// Replies the error where that user may not run a command, and tells the client's node.
    @inline(never)
    package func refuses(_ command: Command, _ words: Arguments, _ context: Denial.Context, _ reply: ReplyWriter) -> Bool {
        guard let denial = denial(of: command, words) else { return false }
        switch context {
        case .toplevel: reply.error(text: "NOPERM \(denial.message)")
        case .multi: reply.error(text: denial.errorInTransaction)
        case .lua: reply.error(text: "ERR ACL failure in script: \(denial.message)")
        }
        report(denial, command, context)
        return true
    }

    private func report(_ denial: Denial, _ command: Command, _ context: Denial.Context) {
        if isRead || deliveries.reaches(item.client) { deliveries.denied(denial, command, context, to: item.connection) }
    }

    /// Ends the wait of the command in `waitingArguments` where its rights were taken meanwhile. An id of KV.ONCE stays unused.
    func refuses(_ waiter: Waiter) -> Bool {
        guard case .command(let command) = table.resolve(waitingArguments), let denial = denial(of: command, waitingArguments)
        else { return false }
        forget(waiter)
        deliveries.reply(to: waiter.client, version: waiter.version) {
            $0.error(text: "NOPERM \(denial.message)")
            return 0
        }
        report(denial, command, .toplevel)
        return true
    }

    /// For the options of SORT that read keys which no word names: replies the error unless the user may read all keys with it.
    package func refusesSortOption(_ option: StaticString) -> Bool {
        if !checksRights { return false }
        let words = Arguments()
        words.take(arguments, from: 0, count: arguments.count)
        let selectors = access.users[id: item.user]?.rules.selectors ?? []
        if selectors.contains(where: { $0.readsAllKeys && $0.objection(to: command, words) == nil }) { return false }
        reply.error(text: "ERR \(option) option of SORT denied due to insufficient ACL permissions.")
        return true
    }

    /// Makes the user a part of what KV.ONCE knows a command by: nobody gets a reply that was another user's.
    func appendUser(to digest: inout Digest) {
        if item.user == 0 { return }
        (access.users[id: item.user]?.name ?? []).withView { digest.append(Digest($0, seed: seed)) }
    }

    // MARK: changes

    /// The user of a name with other rules, or a new one. It counts when it is kept, which has to be the next change.
    package func user(_ name: [UInt8], with rules: UserRules) -> User {
        User(id: access.users[name: name]?.id ?? changes + 1, name: name, rules, table)
    }

    /// Stores a user, in the place of one with its name.
    package func keep(_ user: User) {
        if !access.users.wereSet && user.id != 0 { keep(access.users.standard) }
        let value = UserRecords.value(of: user)
        withExtendedLifetime(value) { user.name.withView { setRecord(.user, $0, value.view) } }
        access.insert(user)
        deliveries.accessChanged()
    }

    /// Takes a user out of the state.
    package func removeUser(_ name: [UInt8]) {
        name.withView { _ = removeRecord(.user, $0) }
        access.users.remove(name)
        deliveries.accessChanged()
    }

    /// `requirepass`, by its hash; empty for none.
    package func requirePassword(_ hash: ByteView) {
        var rules = access.users.standard.rules
        if hash.isEmpty && !rules.needsPassword { return }
        rules.require(hash.isEmpty ? nil : hash.array)
        keep(user(User.defaultName, with: rules))
    }
}
