// ArgumentParsing: declarative command-line parsing.
//
// A tool declares its commands, options, flags and arguments. This module parses a command line against those declarations, and
// generates help texts and usage errors, with suggestions for typos.
//
// It never prints, exits or reads the environment. `ToolCommand.parse` returns an `Invocation` for the program's main to act on,
// so everything here can be tested with plain values.
//
// A tool is declared with values:
//
//     let port = Option("port", default: 7001, help: "Port for clients.")
//     let quiet = Flag("quiet", short: "q", help: "Say nothing.")
//     let tool = ToolCommand("serve", abstract: "Serves.", version: "1.0", declares: [port, quiet], action: serve)
//     switch tool.parse(words) {
//     case .run(let action, let values): action(values[port], values[quiet])   // an Int and a Bool
//     case .message(let text): …       // --help, --version: standard output, exit code 0
//     case .failure(let error): …      // error.text: standard error, exit code 64
//     }
//
// Start with `ToolCommand`. `Declarations` has the kinds of declaration. `Installation` generates the configuration file, man
// page, Markdown reference and shell completions from the same declarations.

/// The exit code for a usage error (EX_USAGE in sysexits.h).
package let usageExitCode: Int32 = 64
