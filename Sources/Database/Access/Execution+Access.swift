import Base
import RESP
import Structures

/// Permission checks at execution time. Each log item names its user, so all nodes reach the same decision.
extension Execution {
    /// False if the running command needs no check, as in a cluster without ACL users and imports.
    @inline(__always) package var checksPermissions: Bool { item.user != 0 || access.checksDefault }

    /// Why the current item's user may not run a command; nil if it may.
    package func denial(of command: Command, _ arguments: Arguments) -> Denial? {
        guard let user = access.users[id: item.user] else {
            return Array(command.fullName.utf8).withView { Denial(.command, $0, user: Array("(deleted)".utf8)) }
        }
        return user.denial(of: command, arguments, table)
    }

    /// If the user may not run a command, replies with the error, reports it to the client's node and returns true.
    @inline(never)
    package func refuses(_ command: Command, _ arguments: Arguments, _ context: Denial.Context, _ reply: ReplyWriter) -> Bool {
        guard let denial = denial(of: command, arguments) else {
            return access.refusesWrites && refusesForImport(command, arguments, reply)
        }
        switch context {
        case .toplevel: reply.error(text: "NOPERM \(denial.message)")
        case .multi: reply.error(text: denial.errorInTransaction)
        case .lua: reply.error(text: "ERR ACL failure in script: \(denial.message)")
        }
        report(denial, command, context)
        return true
    }

    private func report(_ denial: Denial, _ command: Command, _ context: Denial.Context) {
        if isRead || deliveries.isLocal(item.client) { deliveries.denied(denial, command, context, to: item.connection) }
    }

    /// Fails the blocked command in `indexes.storedArguments` if its permissions were revoked meanwhile, or an import has begun. Its KV.ONCE id stays
    /// unused.
    func refuses(_ waiter: Waiter) -> Bool {
        guard case .command(let command) = table.resolve(indexes.storedArguments) else { return false }
        let denial: Denial? = denial(of: command, indexes.storedArguments)
        if denial == nil && !(access.refusesWrites && changesData(command, indexes.storedArguments)) { return false }
        removeWaiter(waiter)
        deliveries.reply(to: waiter.client, version: waiter.version) {
            $0.error(text: denial.map { "NOPERM \($0.message)" } ?? ErrorText.importing)
            return 0
        }
        if let denial { report(denial, command, .toplevel) }
        return true
    }

    /// For SORT options that read keys not named in the arguments: replies with an error unless the user may read all keys with
    /// SORT.
    package func refusesSortOption(_ option: StaticString) -> Bool {
        if !checksPermissions { return false }
        let commandArguments = Arguments()
        commandArguments.take(arguments, from: 0, count: arguments.count)
        let selectors = access.users[id: item.user]?.rules.selectors ?? []
        if selectors.contains(where: { $0.readsAllKeys && $0.rejectionReason(to: command, commandArguments) == nil }) {
            return false
        }
        reply.error(text: "ERR \(option) option of SORT denied due to insufficient ACL permissions.")
        return true
    }

    /// Whether the user may see a key in the reply of a command that lists keys, which are not among its arguments.
    package func mayList(_ key: ByteView) -> Bool {
        if !checksPermissions { return true }
        return access.users[id: item.user]?.rules.selectors.contains { $0.allows(command) && $0.allows(reading: key) } ?? false
    }

    /// Adds the user to a KV.ONCE command digest, so that no user gets another user's reply.
    func append(user: UInt64, to digest: inout Digest) {
        if user == 0 { return }
        (access.users[id: user]?.name ?? []).withView { digest.append(Digest($0, seed: seed)) }
    }

    // MARK: changes

    /// Reports a flush or a change of users to the node's log. Call it before the change, which may delete the acting user.
    ///
    /// - Parameter name: the user that the action changes. Its rules are never logged, because they contain passwords.
    package func audit(_ action: String, of name: [UInt8]? = nil) {
        // Shard 0 has logged who made the change.
        if isSharded && item.owner == ShardID.first.sender { return }
        deliveries.audit(by: item.client) { line in
            line.append(text: action)
            name?.withView { line.append(shown: $0) }
            line.append(" by user")
            (access.users[id: item.user]?.name ?? []).withView { line.append(shown: $0) }
        }
    }

    /// Makes a new or updated user. A new user's id is the next change number or, in a shard, the next user number. So `keep` must
    /// be the next change.
    package func user(_ name: [UInt8], with rules: UserRules) -> User {
        User(id: access.users[name: name]?.id ?? (shard?.record.lastUserID ?? changes) + 1, name: name, rules, table)
    }

    /// Stores a user, replacing any user of the same name.
    package func keep(_ user: User) {
        if !access.users.wereSet && user.id != 0 { keep(access.users.standard) }
        let value = UserSystemTable.value(of: user)
        withExtendedLifetime(value) { user.name.withView { setSystemKey(.user, $0, value.view) } }
        access.insert(user)
        if var record = shard?.record, user.id > record.lastUserID {
            record.lastUserID = user.id
            setShardRecord(record)
        }
        reportAccessChange()
    }

    /// Has the nodes close the connections that have lost their rights, after these got what was sent to them before.
    func reportAccessChange() { whenFinal { [unowned self] in deliveries.accessChanged() } }

    /// Deletes a user.
    package func removeUser(_ name: [UInt8]) {
        name.withView { _ = removeSystemKey(.user, $0) }
        access.users.remove(name)
        reportAccessChange()
    }

    /// Sets `requirepass` from its hash; empty for no password.
    package func requirePassword(_ hash: ByteView) {
        var rules = access.users.standard.rules
        if hash.isEmpty && !rules.needsPassword { return }
        audit("CONFIG SET requirepass")
        rules.require(hash.isEmpty ? nil : hash.array)
        keep(user(User.defaultName, with: rules))
    }
}
