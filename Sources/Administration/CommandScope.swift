import ArgumentParsing
import Client

/// What a command operates on, which decides the global options that it accepts.
///
/// | Scope | `--server` | `--data` |
/// |---|---|---|
/// | server | used, overrides `--data` | used |
/// | machine | rejected | used |
/// | files | rejected | ignored |
///
/// Commands without JSON output reject `--json`. Commands on files ignore the options of `Access`. The reply format options apply
/// only to Redis commands.
enum CommandScope {
    /// A server or its whole cluster, given by `--server` or `--data`.
    case server
    /// The processes and directories of the local cluster in `--data`.
    case machine
    /// Files named on the command line.
    case files

    /// The global options that the command rejects or ignores.
    fileprivate func unusedOptions(by action: Tool.Action) -> [UnusedOption] {
        var unusedOptions: [UnusedOption] = [.ignored(Tool.raw), .ignored(Tool.formatted), .ignored(Tool.resp3)]
        if !action.hasJSONOutput { unusedOptions.append(.rejected(Tool.json, "it has no JSON output")) }
        switch self {
        case .server: break
        case .machine:
            unusedOptions.append(.rejected(Tool.server, "it works only on the local cluster in --data"))
        case .files:
            unusedOptions += [
                .rejected(Tool.server, "it reads local files and does not connect to a server"), .ignored(Tool.data),
            ]
        }
        if self == .files { unusedOptions += Access.options.map { .ignored($0) } }
        return unusedOptions
    }
}

extension ToolCommand<Tool.Action> {
    /// A command of kvctl.
    init(
        _ name: String, on scope: CommandScope, abstract: String, discussion: String = "", declares: [any Declaration] = [],
        action: Tool.Action
    ) {
        self.init(
            name, abstract: abstract, discussion: discussion, declares: declares, unusedOptions: scope.unusedOptions(by: action),
            action: action)
    }
}
