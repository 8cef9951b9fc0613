import Foundation
import Testing

@testable import Posix
@testable import TestSupport

@Suite struct UnixSocketFileTests {
    /// A node binds before it recovers, and listens only afterwards.
    @Test func aSocketIsReplacedOnlyAfterItsOwnerHasClosedIt() throws {
        let temporary = try TemporaryDirectory()
        let path = temporary.path + "/socket"
        var first = Optional(try UnixSocketFile.bind(path, permissions: 0o600))
        #expect(throws: PosixError.self) { try UnixSocketFile.bind(path, permissions: 0o600) }
        withExtendedLifetime(first) {}
        first = nil
        // A process that another test is spawning may hold a copy of the descriptor for a moment.
        let deadline = Date() + 10
        while (try? UnixSocketFile.bind(path, permissions: 0o600))?.file.remove() == nil && Date() < deadline {}
        expectEqual(temporary.files(), [])
    }
}
