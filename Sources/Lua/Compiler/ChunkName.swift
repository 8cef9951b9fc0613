import Base

/// Formats the name of a source (a *chunk* in Lua) for error messages.
enum ChunkName {
    /// The maximum size of a name, including C's terminating zero: in runtime errors, and in compiler errors.
    static let runBytes = 60
    static let compilerBytes = 80

    static func shown(_ name: ByteView, _ bytesMax: Int) -> [UInt8] {
        if name.isEmpty { return Array("[string \"\"]".utf8) }
        if name[0] == UInt8(ascii: "=") { return name.dropFirst(1).slice(0, min(name.count - 1, bytesMax - 1)).array }
        if name[0] == UInt8(ascii: "@") {
            let rest = name.dropFirst(1)
            // Keep the end of a long name, which is more informative.
            let space = bytesMax - 8
            if rest.count <= space { return rest.array }
            return Array("...".utf8) + rest.dropFirst(rest.count - space).array
        }
        let space = bytesMax - 17
        var end = 0
        while end < min(name.count, space + 1) && name[end] != 10 && name[end] != 13 && name[end] != 0 { end += 1 }
        let isWhole = (end == name.count || name[end] == 0) && end <= space
        return Array("[string \"".utf8) + name.slice(0, min(end, space)).array + Array((isWhole ? "\"]" : "...\"]").utf8)
    }
}
