import ArgumentParsing

extension Tool {
    /// The closing sections of the man page.
    static let installation = Installation(manualSections: [
        ("EXIT STATUS", "0 on success, 1 if the operation failed, 64 on a usage error."),
        ("SEE ALSO", "kvd(1), and the guides in share/doc/coracle under the installation prefix."),
    ])
}
