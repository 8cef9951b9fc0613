import ArgumentParsing

extension Tool {
    /// The end of the man page.
    static let installation = Installation(manualSections: [
        ("EXIT STATUS", "0 when the operation succeeded, 1 when it failed, 64 for a wrong command line."),
        ("SEE ALSO", "kvd(1), and the guides in share/doc/coracle of the installation."),
    ])
}
