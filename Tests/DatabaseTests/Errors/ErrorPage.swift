import Database

/// Generates docs/reference/errors.md from `DeclaredError`.
enum ErrorPage {
    enum Section { case temporary, memory, access, request, special }

    static func section(of error: DeclaredError.Facts) -> Section {
        switch error.code {
        case .clusterDown, .moved, .loading, .diskFull, .busy, .notLeader, .tryAgain, .noQuorum: .temporary
        case .outOfMemory: .memory
        case .noAuthentication, .wrongPassword, .noPermission, .denied: .access
        case .generic: error.patterns.isEmpty ? .request : .special
        case .wrongType, .crossSlot, .execAbort, .noScript, .notBusy, .unkillable, .unblocked, .noGroup, .busyGroup, .busyKey,
            .invalidObject, .testFailed, .noProtocol, .readOnly:
            .request
        }
    }

    private static func table(_ section: Section) -> String {
        let errors = DeclaredError.allCases.map(\.facts).filter { self.section(of: $0) == section }
        let head = "| Error | Cause | Executed? | What to do |\n|---|---|---|---|"
        let rows = errors.map { error -> String in
            let code = error.code.rawValue
            let name = error.patterns.isEmpty ? "`\(code)`" : error.patterns.map { "`\(code) \($0)`" }.joined(separator: ", ")
            let outcome = error.executed == .no ? "no" : "**\(error.executed)**"
            return "| \(name) | \(error.cause) | \(outcome) | \(error.advice) |"
        }
        return ([head] + rows).joined(separator: "\n")
    }

    static var text: String {
        """
        # Errors

        An error reply starts with a code. Match on the code, because the text after it can change between releases. One longer prefix is also
        stable: `DISKFULL this node`.

        "Not executed" refers to this attempt of this command. In a script or transaction, earlier writes stay, unless it is
        [rolled back](../guides/scripts.md#errors-and-rollbacks). That also holds when a script ends with the error of a command that it called, or
        with a code of its own.

        This page is generated from the error declarations, and a test keeps it current.

        ## No reply

        A closed connection or a client timeout is the only case in which the outcome is unknown. The command may have executed, or may still
        execute. Reconnect to another node. Resend reads freely, but resend a write only if it is idempotent or uses [KV.ONCE](../guides/retries.md).

        ## Temporary errors

        The command was **not executed**, so you can safely retry it. Wait briefly between attempts.

        \(table(.temporary))

        ## Out of memory

        `OOM` has several causes, and **some of them come after the command has changed data**. See [Memory limits](../guides/memory.md).

        \(table(.memory))

        ## Authentication and permissions

        Retrying does not help until you fix the cause.

        \(table(.access))

        ## Errors in the request

        Except for `CROSSSLOT`, these mean the same as in Redis. Sending the same request again gives the same error, unless the table says otherwise.

        \(table(.request))

        ## Special ERR replies

        \(table(.special))

        ## Redis errors that Coracle never sends

        Every node accepts writes, and a moving slot has one owner at a time, so there is no `ASK`, `MASTERDOWN` or `NOREPLICAS`.
        An unsharded cluster sends neither `MOVED` nor `CROSSSLOT`. There is no `MISCONF` either: a node exits if a write to its log fails.

        """
    }
}
