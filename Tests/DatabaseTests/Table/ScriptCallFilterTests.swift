import Base
import Commands
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ScriptCallFilterTests {
    /// The filter has room for two prefixes, so a script command with a third one fails here.
    @Test func matchesExactlyTheCommandsThatRunScripts() {
        let table: CommandTable = .standard
        for command in table.commands {
            for name in [command.name.lowercased(), command.name.uppercased()] {
                let matches: Bool = Array(name.utf8).withView { table.scriptCalls.matches($0) }
                expectEqual(matches, command.runsScript && !command.isContainer, "\(name)")
            }
        }
    }
}
