// kvd: the server's entry point. Parses the command line and runs a node (`Startup`). The exit code is 0 after a graceful
// shutdown, 1 if the node could not start, 64 for invalid options and 74 after a disk failure.

import ArgumentParsing
import Base
import Posix
import Server

if !OptimizerCheck.passes {
    ProcessInformation.writeError(OptimizerCheck.failure)
    ProcessInformation.end(Startup.failed)
}

switch Options.command.installed(Options.installation).parse(Array(CommandLine.arguments.dropFirst())) {
case .message(let text):
    print(text, terminator: "")
case .failure(let error):
    ProcessInformation.writeError(error.text)
    ProcessInformation.end(usageExitCode)
case .run(let check, let values):
    switch check(values) {
    case .failure(let problem):
        ProcessInformation.writeError("Error: \(problem.message)\n  See 'kvd --help' for more information.\n")
        ProcessInformation.end(usageExitCode)
    case .success(var options):
        options.node.server.configurationPath = values[ifGiven: Options.configurationPath] ?? ""
        var startup = Startup(options)
        ProcessInformation.end(values[Options.checkOnly] ? startup.checkOnly() : startup.run())
    }
}
