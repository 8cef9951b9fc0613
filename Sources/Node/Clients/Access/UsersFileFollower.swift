import Base
import Database

/// Applies what the operator has changed in this node's ACL or password file since its last start. Logins wait for that.
///
/// It compares the file with a copy in the data directory, and not with the cluster's users, so that changes by command stay.
struct UsersFileFollower {
    private static let retryInterval: Nanoseconds = .milliseconds(1_000)

    private var changes: [UserChange]
    private var lastProposal: (number: UInt64, at: Instant)?
    private var copy: Users?
    /// The cluster's users when the file was last read.
    private var earlierUsers: Users?
    private var isReading: Bool = false
    /// The users have changed since that read began, and the file may have too.
    private var needsAnotherRead: Bool = false

    init(_ options: AccessOptions) {
        changes = options.fileChanges
        copy = options.copy
    }

    var isPending: Bool { !changes.isEmpty }

    mutating func step(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer) {
        guard replica.leader != nil, !replica.raft.isResyncing, replica.users.wereSet, !replica.machine.isSuspended else {
            return
        }
        let isSupported: Bool = replica.machine.clusterVersion >= .changedUserFiles
        // The state is current once a proposal has been applied.
        if let lastProposal {
            if proposer.queue.appliedThrough < lastProposal.number { return }
            let open: [UserChange] = changes.filter { $0.verdict(in: replica.machine) != .done }
            if open.isEmpty {
                changes = []
                context.log(.notice, "the cluster has the changes in this node's ACL or password file")
                return context.options.access.firstUsers.map { advanceCopy(to: $0, context, replica) } ?? ()
            }
            if let blocked = open.first(where: { !isSupported || $0.verdict(in: replica.machine) == .conflict }) {
                return refuse(blocked, isSupported: isSupported, context)
            }
            if context.now.instant - lastProposal.at < Self.retryInterval { return }
        }
        if isSupported {
            for change in changes { proposer.propose(words: change.request) }
        } else {
            proposer.propose(.readTime, 0)
        }
        lastProposal = (proposer.lastNumber, context.now.instant)
    }

    private func refuse(_ change: UserChange, isSupported: Bool, _ context: NodeContext) {
        if context.effects.exit != nil { return }
        let cause: String =
            isSupported ? "a command or another node's file has changed that user too" : "the cluster's upgrade is not finalized"
        context.log(
            .error,
            "can't start: the user '\(change.name.withView(\.text))' has changed in the ACL or password file, but \(cause). Make the "
                + "file agree with ACL LIST, or run ACL LOAD on another node that has this file, or undo the edit")
        context.effects.exit = 1
    }

    /// An edit that has reached the cluster in another way is done, and must not be applied at the next start. So this reads the file again.
    mutating func usersChanged(_ context: NodeContext) {
        guard copy != nil, !isPending, let path = context.options.access.filePath else { return }
        needsAnotherRead = exchange(&isReading, with: true)
        if needsAnotherRead { return }
        context.effects.usersFiles.append(UsersFileJob(connection: nil, path: path, text: nil))
    }

    mutating func fileDone(_ outcome: UsersFileJob.Outcome, _ context: NodeContext, _ replica: Replica) {
        if case .written = outcome { return }
        isReading = false
        defer { if needsAnotherRead { usersChanged(context) } }
        if case .failed(let reason) = outcome { context.log(.warning, reason) }
        guard case .read(let text) = outcome,
            let file = text.withView({ try? Users(text: $0, path: "", table: context.options.commands) })
        else { return }
        advanceCopy(to: file, context, replica)
    }

    /// Takes those of the file's users into the copy that the cluster has, or had before its last change.
    private mutating func advanceCopy(to file: Users, _ context: NodeContext, _ replica: Replica) {
        let states: [Users] = [exchange(&earlierUsers, with: replica.users), replica.users].compactMap { $0 }
        guard let known = copy, let path = context.options.access.copyPath else { return }
        let done = Set(
            UserChange.all(from: known, to: file).map(\.name).filter { name in
                states.contains { $0[name: name]?.line == file[name: name]?.line }
            })
        if done.isEmpty { return }
        let text: [UInt8] = (known.all.filter { !done.contains($0.name) } + file.all.filter { done.contains($0.name) }).flatMap {
            $0.line + [0x0A]
        }
        guard let next = text.withView({ try? Users(text: $0, path: path, table: context.options.commands) }) else { return }
        copy = next
        context.effects.usersFiles.append(UsersFileJob(connection: nil, path: path, text: text))
    }
}
