// Administration: the commands of kvctl, the operator's tool.
//
// It runs local clusters of `kvd` processes, shows node status, changes membership, moves slots, sends Redis commands, runs
// benchmarks, takes, verifies and restores snapshots, imports and exports RDB files, and inspects the log of a stopped node.
//
// It never modifies an existing node's files: restore and recovery create a new cluster directory. Help works without a running
// cluster. Results go to standard output and errors to standard error. The exit code is 0, 1 (failure) or 64 (usage error).
//
// This module is compiled without optimization (docs/decisions/0058-modules-side-by-side.md), so code that runs per key, byte or
// request belongs in `Client` or `Transfer`.
//
// Start with `Tool`, which declares all commands, and `CommandScope`, which decides the global options of each. The commands
// are in Commands/ or in the directory of their topic: Cluster/ (local processes), Members/, Machines/, Shards/, Status/, Top/,
// Bench/, Snapshot/, Log/ and Recovery/.

import ArgumentParsing
import Base
import Client
import Glibc

/// Runs a kvctl command line and returns the exit code.
package func administer(_ arguments: [String]) -> Int32 {
    // Handle a closed pipe (`kvctl keys '*' | head`) as a write error instead of dying from SIGPIPE.
    signal(SIGPIPE, SIG_IGN)
    guard OptimizerCheck.passes else {
        Console.error(OptimizerCheck.failure)
        return 1
    }
    switch Tool.command.installed(Tool.installation).parse(arguments) {
    case .message(let text):
        Console.output(text)
        return 0
    case .failure(let error):
        Console.error(error.text)
        if let name = redisClusterSubcommand(in: arguments) {
            Console.error("To send the Redis command, run 'kvctl -- cluster \(name)'.\n")
        }
        return usageExitCode
    case .run(let action, let values):
        do throws(Failure) {
            if action.connectsToServers { try Access.choose(values) }
            return try action.run(values)
        } catch {
            Console.error("Error: \(error.message)\n")
            return error.exitCode
        }
    }
}

/// The word after `cluster`, if it is a common subcommand of Redis's CLUSTER, which `kvctl cluster` shadows.
private func redisClusterSubcommand(in arguments: [String]) -> String? {
    guard let index = arguments.firstIndex(of: "cluster"), index + 1 < arguments.count else { return nil }
    let names: [String] = ["info", "nodes", "slots", "shards", "myid", "keyslot"]
    let name: String = arguments[index + 1].lowercased()
    return names.contains(name) ? name : nil
}

extension Tool.Action {
    /// Commands that never connect must not fail because of a bad password file or TLS file in the environment.
    fileprivate var connectsToServers: Bool {
        switch self {
        case .down, .stop, .kill, .inspectLog, .showSnapshot, .verifySnapshot, .diffSnapshots, .drawSnapshot, .restoreSnapshot,
            .recover, .exportSnapshot, .checkRedis, .showMachines, .configureMachine:
            false
        default: true
        }
    }
}
