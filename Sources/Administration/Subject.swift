import ArgumentParsing
import Client

/// What a command works on. That says which of the options for all commands it hears.
///
/// | | `--server` | `--data` |
/// |---|---|---|
/// | a server, or its cluster | heard, before `--data` | heard |
/// | a machine | refused | heard |
/// | files | refused | passed over |
///
/// `--json` is refused where there are no figures. The options of `Access` are passed over for files.
/// How replies look is the business of single Redis commands alone.
enum Subject {
    /// One server, or all of its cluster: the one that `--server` names, or a node of the cluster in `--data`.
    case server
    /// Processes and directories of this machine: the cluster in `--data`.
    case machine
    /// Files that the command line names.
    case files

    /// What the command does not hear.
    fileprivate func unheard(by action: Tool.Action) -> [Unheard] {
        var unheard: [Unheard] = [.passedOver(Tool.raw), .passedOver(Tool.formatted), .passedOver(Tool.three)]
        if !action.hasFigures { unheard.append(.refused(Tool.json, "it has no JSON output")) }
        switch self {
        case .server: break
        case .machine:
            unheard.append(.refused(Tool.server, "it works only on the local cluster in --data"))
        case .files:
            unheard += [.refused(Tool.server, "it reads local files and does not connect to a server"), .passedOver(Tool.data)]
        }
        if self == .files { unheard += Access.options.map { .passedOver($0) } }
        return unheard
    }
}

extension ToolCommand<Tool.Action> {
    /// A command of kvctl.
    init(
        _ name: String, on subject: Subject, abstract: String, discussion: String = "", declares: [any Declaration] = [],
        action: Tool.Action
    ) {
        self.init(
            name, abstract: abstract, discussion: discussion, declares: declares, unheard: subject.unheard(by: action),
            action: action)
    }
}
