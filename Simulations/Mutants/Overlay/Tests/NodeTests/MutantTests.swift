import Base
import Storage
import Testing

extension FileReadBackTests {
    @Test func mutantWithoutReadBackLosesItsState() throws {
        try MutantSwitch.with(["trustUnread"]) {
            let cluster = try crashAfterCorruptStateFiles()
            #expect(throws: StorageError.self) { try cluster.start(cluster.machines[0]) }
        }
    }
}
