import Foundation
import Testing

@testable import TestSupport

/// docs/reference/options.md is generated from the option declarations of kvd and kvctl.
@Suite struct OptionPageTests {
    private static let path = repositoryURL("docs/reference/options.md")

    private static let head = """
        # Options

        The command-line options of the server, [kvd](#kvd), and of the operator's tool, [kvctl](#kvctl). `--help` and the man pages
        show the same text. For settings that you change at run time with CONFIG SET, see [configuration.md](configuration.md).

        This page is generated from the option declarations, and a test keeps it current.

        """

    private func reference(of program: String) throws -> String {
        let process = Process()
        process.executableURL = URL(filePath: try Program.path(program))
        process.arguments = ["--generate", "markdown"]
        let output = Pipe()
        process.standardOutput = output
        // Not `waitUntilExit`: it needs a run loop, which a test's thread does not have.
        let exited = DispatchSemaphore(value: 0)
        process.terminationHandler = { _ in exited.signal() }
        try process.run()
        let bytes = output.fileHandleForReading.readDataToEndOfFile()
        exited.wait()
        try #require(process.terminationStatus == 0)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the page. Review the diff before you commit it.
    @Test func thePageIsCurrent() throws {
        let text = try [Self.head, reference(of: "kvd"), reference(of: "kvctl")].joined(separator: "\n")
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try text.write(to: Self.path, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: Self.path, encoding: .utf8) == text
        #expect(isCurrent, "docs/reference/options.md is stale: run CORACLE_REWRITE=1 swift test --filter PageTests")
    }
}
