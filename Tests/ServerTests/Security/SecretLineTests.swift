import Base
import Foundation
import Posix
import Testing

@testable import Server
@testable import TestSupport

@Suite struct SecretLineTests {
    @Test(arguments: [
        ("a b", "a b"), ("\u{FEFF}a", "a"), ("\u{FEFF} a\t\u{A0} ", "a"), ("à", "à"), ("  ", "  "), ("a\u{FEFF}", "a\u{FEFF}"),
    ])
    func onlyInvisibleEndsAreRemoved(_ raw: String, _ visible: String) {
        let line: SecretLine = SecretLine(Array(raw.utf8))
        #expect(line.visible == Array(visible.utf8) && (line.invisiblePart == nil) == (raw == visible))
    }

    @Test func linesOfBlanksAreLeftOut() {
        expectEqual(SecretLine.split(Array(" \r\na \r\n\t\n".utf8)[...]), [Array("a ".utf8)])
        expectEqual(SecretLine.split(Array(" \n".utf8)[...]), [Array(" ".utf8)])
    }

    private func credentials(_ text: String) throws -> Credentials {
        let directory = try TemporaryDirectory()
        var options = SecurityOptions(cluster: try #require(ClusterID(text: String(repeating: "1", count: 32))), node: NodeID(1))
        options.secretPath = directory.path + "/secret"
        try Data(text.utf8).write(to: URL(filePath: directory.path + "/secret"))
        return try withExtendedLifetime(directory) { try Credentials(options) }
    }

    @Test func aPeerSecretKeepsItsExactBytesAndAByteOrderMarkDoesNotSplitTheCluster() throws {
        let secret: String = String(repeating: "s", count: 32)
        let (clean, marked): (Credentials, Credentials) = (try credentials(secret), try credentials("\u{FEFF}\(secret)\r\n"))
        // A node of an earlier release with the same file accepts only this.
        expectEqual(marked.secrets[0], SecretLine.byteOrderMark + secret.utf8)
        #expect(clean.secrets.contains(marked.secrets[0]) && marked.secrets.contains(clean.secrets[0]))
        #expect(clean.warnings.isEmpty && marked.warnings.count == 1 && marked.problems.isEmpty)
    }

    @Test func paddingDoesNotMakeAShortSecretAcceptable() throws {
        let padded: String = "short" + String(repeating: " ", count: 32)
        try expectEqual(credentials(padded).secrets, [Array(padded.utf8)])
    }
}
