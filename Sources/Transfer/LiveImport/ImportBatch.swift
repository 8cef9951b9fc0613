import Base
import RESP

/// Encoded commands that the cluster executes atomically (KV.IMPORT APPLY).
final class ImportBatch {
    /// A batch is sent once it has this size. It applies in a few milliseconds, and is too small to be fragmented.
    static let fullBytes: Int = 256 << 10

    let commands: ByteBuffer = ByteBuffer()
    /// The database that is selected at the end; nil while the batch is empty.
    private var database: Int?

    var isFull: Bool { commands.count >= ImportBatch.fullBytes }

    /// The writer for the next command.
    func writer(in database: Int) -> CommandWriter {
        let writer: CommandWriter = CommandWriter(commands)
        if database != self.database { writer.command(["SELECT", "\(database)"]) }
        self.database = database
        return writer
    }

    func append(_ other: ImportBatch) {
        commands.append(other.commands.view)
        database = other.database ?? database
    }

    func removeAll() {
        commands.removeAll(keeping: 2 * ImportBatch.fullBytes)
        database = nil
    }
}
