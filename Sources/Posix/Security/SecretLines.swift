import CLinux
import Glibc

/// The non-empty lines of a file with secrets or a password. There is at least one.
package func secretLines(of path: String) throws(SecurityError) -> [[UInt8]] {
    let bytesMax = 4096
    guard let file = fopen(path, "re") else { throw SecurityError("can't read \(path): \(errorText(coracle_errno()))") }
    defer { fclose(file) }
    var bytes = [UInt8](repeating: 0, count: bytesMax + 1)
    let count = Int(fread(&bytes, 1, bytesMax + 1, file))
    if ferror(file) != 0 { throw SecurityError("can't read \(path): \(errorText(coracle_errno()))") }
    if count > bytesMax { throw SecurityError("\(path) is longer than \(bytesMax) bytes") }
    let lines: [[UInt8]] = SecretLine.split(bytes[..<count])
    if lines.isEmpty { throw SecurityError("\(path) is empty") }
    return lines
}
