import Base
import RESP

/// The script cache for EVALSHA. Scripts are system keys of kind `script`, so every node has them, even after a restart. A key is
/// `s` followed by the hash, and its value is:
///
///     UInt8 1 for SCRIPT LOAD, 0 for EVAL | UInt64 sequence | the source
///
/// A script cached by EVAL is evicted after `evaluatedMax` newer ones, or when the cache is full. One from SCRIPT LOAD stays.
package struct ScriptCache {
    static let evaluatedMax = 500
    /// The maximum total size of all sources.
    static let bytesMax = 64 << 20
    static let headBytes = 9

    /// The scripts cached by EVAL, oldest first. May include some that were since removed or loaded with SCRIPT LOAD.
    private(set) var evaluated = RingBuffer<(sequence: UInt64, hash: [UInt8])>()
    private(set) var evaluatedCount = 0
    private(set) var count = 0
    private(set) var byteCount = 0
    /// The size of the scripts from SCRIPT LOAD.
    private(set) var loadedByteCount = 0
    /// The number of function libraries and the size of their sources.
    package private(set) var libraryCount = 0
    package private(set) var libraryByteCount = 0

    mutating func add(_ sequence: UInt64, _ hash: [UInt8], bytes: Int, isLoaded: Bool) {
        count += 1
        byteCount += bytes
        if isLoaded {
            loadedByteCount += bytes
            return
        }
        evaluatedCount += 1
        evaluated.append((sequence, hash))
    }

    mutating func removed(bytes: Int, wasLoaded: Bool) {
        count -= 1
        byteCount -= bytes
        if wasLoaded { loadedByteCount -= bytes } else { evaluatedCount -= 1 }
        check(
            loadedByteCount >= 0 && byteCount >= loadedByteCount && evaluatedCount >= 0 && count >= evaluatedCount,
            "only a cached script is removed")
    }

    /// Accounts for an added library with a source of this size.
    package mutating func libraryCame(bytes: Int) {
        libraryCount += 1
        libraryByteCount += bytes
    }

    /// Accounts for a removed library.
    package mutating func libraryWent(bytes: Int) {
        libraryCount -= 1
        libraryByteCount -= bytes
        check(libraryCount >= 0 && libraryByteCount >= 0, "only a loaded library is removed")
    }

    /// Clears the eviction order, after all scripts were removed.
    mutating func dropAll() {
        check(count == 0 && byteCount == 0, "the script cache is empty after a flush")
        evaluated = RingBuffer()
    }

    mutating func dropOldest() { _ = evaluated.popFirst() }
}

extension Execution {
    /// Whether a script called the running command.
    package var isInScript: Bool { scripting.runner?.callsCommands ?? false }

    /// The source of a cached script.
    package func script(_ hash: [UInt8]) -> ByteView? { scriptRecord(hash)?.dropFirst(ScriptCache.headBytes) }

    /// Whether a command names a script or function that does not exist.
    func lacksScript(_ command: Command, _ words: Arguments) -> Bool {
        switch command.kind {
        case .evalSHA: SHA1.hash(digits: words[1]).flatMap(script) == nil
        case .functionCall: runnerForWork().flags(ofFunction: words[1]) == nil
        default: false
        }
    }

    private func scriptRecord(_ hash: [UInt8]) -> ByteView? { scriptKey(hash).withView { record(.script, $0) } }

    private func scriptKey(_ hash: [UInt8]) -> [UInt8] { [UInt8(ascii: "s")] + hash }

    /// Adds a script to the cache; returns an error if it does not fit.
    package func keepScript(_ hash: [UInt8], _ source: ByteView, isLoaded: Bool) -> String? {
        let known = scriptRecord(hash)
        if let known, !isLoaded || known[0] == 1 { return nil }
        // Only loaded scripts count here: those cached by EVAL are evicted below.
        if isLoaded && scripting.cache.loadedByteCount + source.count > ScriptCache.bytesMax {
            return
                "ERR the scripts would have more than \(ScriptCache.bytesMax) bytes, which is the limit; SCRIPT FLUSH forgets them"
        }
        let before: UInt64 = changes
        defer { onceCapture.noteScriptCached(changes: changes - before) }
        if known != nil { forgetScript(hash) }
        let value = ByteBuffer(capacity: source.count + ScriptCache.headBytes)
        value.append(byte: isLoaded ? 1 : 0)
        value.append(integer: changes + 1)
        value.append(source)
        scripting.cache.add(changes + 1, hash, bytes: source.count, isLoaded: isLoaded)
        scriptKey(hash).withView { setSystemKey(.script, $0, value.view) }
        while scripting.cache.evaluatedCount > ScriptCache.evaluatedMax || scripting.cache.byteCount > ScriptCache.bytesMax {
            guard let oldest = scripting.cache.evaluated.first else { break }
            scripting.cache.dropOldest()
            guard let known = scriptRecord(oldest.hash) else { continue }
            if known[0] == 0 && known.integer(at: 1, as: UInt64.self) == oldest.sequence { forgetScript(oldest.hash) }
        }
        return nil
    }

    private func forgetScript(_ hash: [UInt8]) {
        guard let known = scriptRecord(hash) else { unreachable("a script to remove is in the cache") }
        scripting.cache.removed(bytes: known.count - ScriptCache.headBytes, wasLoaded: known[0] == 1)
        scriptKey(hash).withView { _ = removeRecord(.script, $0) }
        scripting.runner?.forget(hash)
    }

    /// Empties the script cache.
    package func forgetScripts() {
        var all: [[UInt8]] = []
        forEachRecord(.script) { key, _, _ in
            if key[0] == UInt8(ascii: "s") { all.append(key.dropFirst(1).array) }
        }
        all = all.ordered { $0.lexicographicallyPrecedes($1) }
        for hash in all { forgetScript(hash) }
        scripting.cache.dropAll()
    }

    /// Rebuilds the counters and the eviction order after a state was loaded.
    func indexScripts() {
        scripting.cache = ScriptCache()
        var found: [(sequence: UInt64, hash: [UInt8], bytes: Int, isLoaded: Bool)] = []
        forEachRecord(.script) { key, value, _ in
            if key[0] != UInt8(ascii: "s") { return scripting.cache.libraryCame(bytes: value.count) }
            found.append(
                (
                    value.integer(at: 1, as: UInt64.self), key.dropFirst(1).array, value.count - ScriptCache.headBytes,
                    value[0] == 1
                ))
        }
        found = found.ordered { $0.sequence < $1.sequence }
        for one in found { scripting.cache.add(one.sequence, one.hash, bytes: one.bytes, isLoaded: one.isLoaded) }
    }
}
