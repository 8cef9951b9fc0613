// kvd: the server's main. Reads the command line, starts a node (`Startup`) and ends with its exit code: 0 after an orderly
// stop, 1 when it could not start, 64 for wrong options, 74 when the disk failed.

import ArgumentParsing
import Posix
import Server

switch Options.command.installed(Options.installation).parse(Array(CommandLine.arguments.dropFirst())) {
case .message(let text):
    print(text, terminator: "")
case .failure(let error):
    ProcessInformation.complain(error.text)
    ProcessInformation.end(usageExitCode)
case .run(let check, let values):
    switch check(values) {
    case .failure(let problem):
        ProcessInformation.complain("Error: \(problem.message)\n  See 'kvd --help' for more information.\n")
        ProcessInformation.end(usageExitCode)
    case .success(var options):
        options.node.server.configurationPath = values[ifGiven: Options.configurationPath] ?? ""
        var startup = Startup(options)
        ProcessInformation.end(values[Options.checkOnly] ? startup.checkOnly() : startup.run())
    }
}
