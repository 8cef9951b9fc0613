import Glibc

/// The first 4 KiB of a file in /proc or /sys; nil if it can't be read.
func readSystemFile(_ path: String) -> String? {
    let file: Int32 = open(path, O_RDONLY | O_CLOEXEC)
    if file < 0 { return nil }
    defer { close(file) }
    var bytes: [UInt8] = Array(repeating: 0, count: 4096)
    let count: Int = read(file, &bytes, bytes.count)
    return count < 0 ? nil : String(decoding: bytes.prefix(count), as: UTF8.self)
}
