import Base
import Foundation
import Glibc
import Storage
import Testing

@testable import Posix
@testable import TestSupport

@Suite struct FileTrashTests {
    private let temporary: TemporaryDirectory
    private let directory: DataDirectory
    private let trash: FileTrash
    private let name: FileName = FileName("state")
    private let trashed: FileName = FileName("trash-1.unfinished")

    /// Starts with a sparse file of 64 MiB.
    init() throws {
        temporary = try TemporaryDirectory()
        directory = try DataDirectory(path: temporary.path)
        trash = FileTrash(steps: directory.steps)
        temporary.put("state")
        expectEqual(truncate("\(temporary.path)/state", 64 << 20), 0)
    }

    private func mebibytes(_ name: FileName) -> Int? { directory.steps.size(of: name).map { $0 >> 20 } }

    /// Runs in its own process: a child that another test is spawning would count as a reader.
    @Test func aLargeFileIsFreedInStepsAndBeforeNewSpaceIsTaken() async {
        await #expect(processExitsWith: .success) {
            let test: FileTrashTests = try FileTrashTests()
            guard test.trash.take(test.name), test.mebibytes(test.trashed) == 64 else { exit(2) }
            guard test.trash.step(), test.mebibytes(test.trashed) == 48, test.trash.byteCount == 48 << 20 else { exit(3) }
            test.trash.makeRoom(for: 20 << 20)
            guard test.mebibytes(test.trashed) == 32 else { exit(4) }
            try test.directory.removeUnfinished()
            guard test.temporary.files() == ["lock"], test.trash.step(), !test.trash.step() else { exit(5) }
            withExtendedLifetime(test) {}
        }
    }

    @Test func aReaderKeepsTheContents() throws {
        let reader: Int32 = try directory.steps.openFile(name, O_RDONLY, operation: "read")
        defer { close(reader) }
        expectEqual([trash.take(name), trash.step(), trash.step()], [true, true, false])
        expectEqual(lseek(reader, 0, SEEK_END), 64 << 20)
        expectEqual(temporary.files(), ["lock"])
    }

    @Test func aHardLinkKeepsTheContents() {
        expectEqual(directory.steps.linkUnsynced(name, as: FileName("copy")), true)
        expectEqual([trash.take(name), trash.step(), trash.step()], [true, true, false])
        expectEqual([FileName("copy"), trashed].map(mebibytes), [64, nil])
    }

    @Test func aFailedRenameKeepsItsTarget() {
        #expect(throws: DiskFailure.self) { try trash.move(from: FileName("none"), over: name) }
        while trash.step() {}
        expectEqual([name, trashed].map(mebibytes), [64, nil])
    }

    /// The large file is either the spare that the small one gets, or the file that it replaces.
    @Test(arguments: [true, false]) func publishingASmallFileLeavesALargeOneToTheTrash(isSpare: Bool) throws {
        let growing: GrowingFiles = GrowingFiles(steps: directory.steps, trash: trash)
        let (block, bytes): (DiskBlock, [UInt8]) = (DiskBlock(capacity: 4096), [UInt8](repeating: 7, count: 4096))
        block.buffer.append(bytes)
        if isSpare { growing.discard(name) }
        withExtendedLifetime(block) { expectEqual(growing.extend(name, offset: 0, block.buffer.view) == nil, true) }
        expectEqual(try growing.publish(name) == nil, true)
        expectEqual(temporary.bytes("state"), bytes)
        if !isSpare { expectEqual(mebibytes(trashed), 64) }
        while growing.releaseSpace() {}
        expectEqual(temporary.files(), ["lock", "state"])
    }

    @Test func theDiskThreadOnlyRenamesALargeSegment() {
        let writer: BlockWriter = BlockWriter(steps: directory.steps, isDirect: false)
        _ = DiskJob.remove(number: 1, name: name).perform(writer: writer, steps: directory.steps, trash: trash)
        expectEqual([name, trashed].map(mebibytes), [nil, 64])
        expectEqual(directory.steps.directorySyncs.load(ordering: .relaxed), 1)
    }
}
