/// The files that accompany an installed tool. They are generated from its declarations, as in `tool --generate man`.
package struct Installation: Sendable {
    let manualSections: [(title: String, text: String)]
    let configuration: ConfigurationFile?
    let environment: EnvironmentVariables?

    /// - Parameters:
    ///   - manualSections: the closing sections of the man page, formatted like a command's discussion.
    ///   - configuration: the tool's configuration file, if it has one.
    ///   - environment: the variables that set options, if the tool reads them.
    package init(
        manualSections: [(title: String, text: String)] = [], configuration: ConfigurationFile? = nil,
        environment: EnvironmentVariables? = nil
    ) {
        self.manualSections = manualSections
        self.configuration = configuration
        self.environment = environment
    }

    /// Adds the options from the environment and the configuration file, and reports the errors of both at once.
    func complete(_ values: inout Values, of declarations: [DeclarationDescription]) throws(Interruption) {
        var errors: [String] = environment?.complete(&values, of: declarations) ?? []
        errors += configuration?.complete(&values, of: declarations) ?? []
        if !errors.isEmpty { throw .file(errors.joined(separator: "\n")) }
    }

    /// The valid values of `--generate`.
    var kinds: [String] { ["man", "markdown", "bash", "zsh", "fish"] + (configuration == nil ? [] : ["config"]) }

    var help: String {
        "Print the man page (man), the option reference (markdown) or shell completions (bash, zsh, fish)"
            + (configuration == nil ? "." : ", or a configuration file with every option (config).")
    }

    func generated<Action>(_ kind: String?, for tool: ToolCommand<Action>) throws(Interruption) -> String {
        switch (kind, configuration) {
        case ("man", _): ManualPage.text(tool, self)
        case ("markdown", _): MarkdownReference.text(tool, self)
        case ("bash", _): Completion.bash(tool.name)
        case ("zsh", _): Completion.zsh(tool.name)
        case ("fish", _): Completion.fish(tool.name)
        case ("config", let configuration?): configuration.template(tool: tool.name, tool.declarations)
        default: throw .usage("'--generate' expects one of " + kinds.map { "'\($0)'" }.joined(separator: ", "))
        }
    }
}

extension ToolCommand {
    /// Adds `--generate` and configuration file support to the tool.
    package func installed(_ installation: Installation) -> ToolCommand {
        var tool = self
        tool.installation = installation
        tool.declarations = (installation.configuration?.commandLineOnly ?? []) + declarations
        return tool
    }
}
