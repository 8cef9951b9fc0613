// Administration: the commands of kvctl, the operator's tool.
//
// Owns a local cluster (starts `kvd` processes, stops them, breaks them on request), shows what the nodes say of
// themselves, sends single Redis commands, measures servers under load, takes, checks and restores snapshots, brings RDB
// files in and out, and reads the log of a stopped node.
//
// It never changes the data of a node that exists: a restoration makes a new cluster's directory. It never needs a running
// cluster for its help. Results go to standard output, problems to standard error; the exit code is 0, 1 (the operation failed) or 64
// (called wrongly).
//
// It is compiled without optimization (docs/decisions/0058-modules-side-by-side.md): what runs for each key, byte or request belongs
// into `Client` or `Transfer`.
//
// Start with `Tool`, which declares all commands, and `Subject`, which says what each works on; each has its file in
// Commands/ or with its topic. Cluster/ runs processes, Status/ prints tables, Bench/ reports on loads, Snapshot/ works on
// snapshots, Log/ on logs, Recovery/ rebuilds a stopped cluster, Top/ is the live view.

import ArgumentParsing
import Client
import Glibc

/// Carries out a command line of kvctl; returns the exit code.
package func administer(_ arguments: [String]) -> Int32 {
    // A reader that went away (`kvctl keys '*' | head`) is an error to report, not a signal to die from.
    signal(SIGPIPE, SIG_IGN)
    switch Tool.command.installed(Tool.installation).parse(arguments) {
    case .message(let text):
        Console.output(text)
        return 0
    case .failure(let error):
        Console.error(error.text)
        return usageExitCode
    case .run(let action, let values):
        do throws(Failure) {
            if action.asksServers { try Access.choose(values) }
            return try action.run(values)
        } catch {
            Console.error("Error: \(error.message)\n")
            return error.exitCode
        }
    }
}

extension Tool.Action {
    /// The others are not stopped by a mistake in the environment's password or TLS files.
    fileprivate var asksServers: Bool {
        switch self {
        case .down, .stop, .kill, .inspectLog, .showSnapshot, .verifySnapshot, .diffSnapshots, .drawSnapshot, .restoreSnapshot,
            .recover:
            false
        default: true
        }
    }
}
