import Base
import Commands
import Database
import Structures
import Testing

/// Encodes and loads a state, as for a state file.
enum EncodedState {
    static func bytes(of machine: StateMachine) throws -> [UInt8] {
        let record = try #require(machine.openView())
        let output = ByteBuffer()
        while !record.encode(into: output, budgetBytes: 1 << 20) {}
        return output.view.array
    }

    /// Loads the bytes in chunks of the given size.
    static func load(_ bytes: [UInt8], piece: Int = .max) -> Result<StateMachine, StateFormatError> {
        bytes.withView { view in
            let loader = StateLoader()
            var offset = 0
            do throws(StateFormatError) {
                while offset < view.count {
                    let count = min(piece, view.count - offset)
                    try loader.load(view.slice(offset, count))
                    offset += count
                }
                return .success(try loader.finish())
            } catch {
                return .failure(error)
            }
        }
    }

    /// Verifies a state in chunks of the given size without loading it, and returns its digest.
    static func verify(_ bytes: [UInt8], piece: Int = .max, account: MemoryAccount = MemoryAccount()) throws(StateFormatError)
        -> Digest?
    {
        let loader = StateLoader(table: .standard, buildsState: false, account: account)
        var problem: StateFormatError?
        bytes.withView { view in
            var offset = 0
            do throws(StateFormatError) {
                while offset < view.count {
                    let count = min(piece, view.count - offset)
                    try loader.load(view.slice(offset, count))
                    offset += count
                }
                let machine = try loader.finish()
                #expect((0..<16).allSatisfy { machine.keyCount($0) == 0 }, "verifying stores no keys")
            } catch { problem = error }
        }
        if let problem { throw problem }
        return loader.digest
    }
}
