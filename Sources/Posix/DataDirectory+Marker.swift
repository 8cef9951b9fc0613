import CLinux
import Glibc
import Storage

extension DataDirectory {
    /// Maps the file in which the node notes the entry that it is applying, and creates it if necessary. The kernel preserves the
    /// stored bytes even if the process crashes. The mapping lasts as long as the process.
    package func mapApplyMarker(byteCount: Int) throws(StorageError) -> UnsafeMutableRawPointer {
        let name = FileName(DirectoryReader.applyMarkerName)
        do throws(DiskFailure) {
            let file = try steps.openFile(name, O_RDWR | O_CREAT, operation: "open")
            defer { Glibc.close(file) }
            if steps.size(of: name) != byteCount {
                // Write real zeros, because a store into a file hole raises SIGBUS if the disk is full.
                let zeros = [UInt8](repeating: 0, count: byteCount)
                if pwrite(file, zeros, byteCount, 0) != byteCount || ftruncate(file, off_t(byteCount)) != 0 {
                    throw steps.failure(name, "write")
                }
            }
            guard let memory = mmap(nil, byteCount, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0), Int(bitPattern: memory) != -1
            else { throw steps.failure(name, "map") }
            return memory
        } catch {
            throw error.storageError
        }
    }
}
