import Base
import Database
import DistributedSnapshot
import Storage

/// The progress of writing one part of a distributed snapshot. It writes the `LocalState`, then the database in slices, and
/// finally, once the channels are recorded, the frames that were in flight on them.
final class SnapshotPartJob {
    enum Step {
        case state, database, channels
        /// All writes have been issued.
        case written
    }

    let id: SnapshotID
    let record: StateView
    /// Nil once it is encoded.
    private var state: LocalState.Encoder?
    var writer: StateFileWriter
    var step = Step.state
    /// Set once all channels are recorded.
    var part: SnapshotPart?
    /// The index in `part.contents` to write next, and how much of it is already written.
    var content = 0
    var offset = 0
    var headIsWritten = false
    /// The disk operations in flight, and the one that publishes the file.
    var operationsInFlight: [UInt64] = []
    var publication: UInt64?
    /// Set once the file is published: reads it back to verify it.
    var readBack: FileReadBack?
    /// When the other nodes are next told of progress; nil before the first slice.
    var reportAt: Instant?
    let scratch = ByteBuffer(capacity: 1 << 16)
    /// The read-back fills it in.
    let survey: StateSurvey = StateSurvey(keepsSystemKeys: false)
    private let shard: ShardOutline?
    private let keyCount: Int
    private var databaseOffset: Int = 0
    private var channelsOffset: Int = 0

    /// - Parameter machine: the state of which `record` was just opened.
    init(_ id: SnapshotID, _ record: StateView, of machine: StateMachine, _ state: LocalState, _ writer: StateFileWriter) {
        shard = ShardOutline(machine)
        keyCount = machine.storedKeyCount
        self.id = id
        self.record = record
        self.state = LocalState.Encoder(state)
        self.writer = writer
    }

    /// Encodes the next slice.
    func advance(budgetBytes: Int) {
        scratch.removeAll(keeping: 1 << 20)
        switch step {
        case .state:
            let isComplete = state?.encode(into: scratch, budgetBytes: budgetBytes) ?? true
            writer.append(scratch.view, to: .group)
            if isComplete {
                state = nil
                step = .database
            }
        case .database:
            let isComplete = record.encode(into: scratch, budgetBytes: budgetBytes)
            writer.append(scratch.view, to: .database)
            databaseOffset = writer.sectionOffset
            if isComplete { step = .channels }
        case .channels: appendContents(budgetBytes)
        case .written: break
        }
    }

    private func appendContents(_ budget: Int) {
        guard let part else { return }
        if !headIsWritten {
            part.encodeHead(into: scratch)
            headIsWritten = true
        }
        while content < part.contents.count && scratch.count < budget {
            let bytes = part.contents[content]
            if offset == 0 { scratch.append(integer: UInt64(bytes.count)) }
            let count = min(bytes.count - offset, max(1, budget - scratch.count))
            bytes.withView { scratch.append($0.slice(offset, count)) }
            offset += count
            if offset == bytes.count {
                content += 1
                offset = 0
            }
        }
        writer.append(scratch.view, to: .channels)
        channelsOffset = writer.sectionOffset
        if content < part.contents.count { return }
        writer.finish()
        step = .written
        self.part?.contents = []
    }

    /// Valid after the read-back. Nil if that had no memory to decode every key.
    var outline: PartOutline? {
        if survey.keyCount != keyCount { return nil }
        return PartOutline(database: databaseOffset..<channelsOffset, state: StateOutline(survey, shard))
    }

    /// Whether the next slice can be encoded, or read back.
    var canAdvance: Bool {
        readBack?.canAdvance ?? (step == .state || step == .database || (step == .channels && part != nil))
    }
}

/// A manifest that is being written or read back.
struct PendingManifest {
    /// The disk operations that write the file. `number` is the one that publishes it.
    let steps: [UInt64]
    let number: UInt64
    let manifest: SnapshotManifest
    let file: FileReadBack
    var isPublished = false
}

/// Names of snapshot files: `part-` for a part and `cut-` for a manifest, followed by the id in 16 hexadecimal digits.
package enum SnapshotFile {
    case part(SnapshotID)
    case manifest(SnapshotID)

    /// The number of finished snapshots whose files a node keeps. The oldest are deleted first.
    package static let keptMax = 8

    package var name: FileName {
        switch self {
        case .part(let id): FileName("part-" + String(hexadecimal: id.rawValue, digits: 16))
        case .manifest(let id): FileName("cut-" + String(hexadecimal: id.rawValue, digits: 16))
        }
    }

    /// Parses a file name; nil for other files.
    package init?(_ name: FileName) {
        guard let dash = name.text.firstIndex(of: "-"),
            let number = UInt64(name.text[name.text.index(after: dash)...], radix: 16), number > 0
        else { return nil }
        let id = SnapshotID(number)
        if SnapshotFile.part(id).name == name {
            self = .part(id)
        } else if SnapshotFile.manifest(id).name == name {
            self = .manifest(id)
        } else {
            return nil
        }
    }

    /// If `name` is the temporary file of an unfinished snapshot file, returns the final name that it would have had.
    static func unfinished(_ name: FileName) -> FileName? {
        name.finished.flatMap(SnapshotFile.init)?.name
    }
}
