/// Quotes a word for a POSIX shell if necessary. Used in suggested commands.
package func shellWord(_ word: String) -> String {
    let plain = "/._-+:,@%=".utf8
    let isPlain = word.utf8.allSatisfy { byte in
        byte >= 0x30 && byte <= 0x39 || byte | 0x20 >= 0x61 && byte | 0x20 <= 0x7A || plain.contains(byte)
    }
    if isPlain && !word.isEmpty { return word }
    return "'" + word.split(separator: "'", omittingEmptySubsequences: false).joined(separator: "'\\''") + "'"
}
