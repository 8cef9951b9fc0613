import Base
import Database
import Lua
import RESP

/// A function that a library registered.
struct ScriptFunction {
    let name: [UInt8]
    let description: [UInt8]?
    let flags: ScriptFlags
    let callback: Value
}

/// A loaded function library. Its source is a system key of kind `script`, named `f` plus the library name.
struct FunctionLibrary {
    let name: [UInt8]
    /// Sorted by name.
    let functions: [ScriptFunction]
    /// The compiled units that it keeps alive in the engine.
    fileprivate let units: [Engine.Unit]
}

extension ScriptEngine {
    /// The maximum total size of all library sources.
    static let librariesBytesMax = 16 << 20
    /// The maximum number of functions in all libraries, from cluster version 3 on.
    static let functionsMax = 10_000
    static let tooManyFunctions = "ERR the libraries would have more than \(functionsMax) functions, which is the limit"

    /// All libraries, sorted by name. The first call after a restart loads them from their sources.
    func loadedLibraries() -> [FunctionLibrary] {
        if let libraries { return libraries }
        var sources: [(name: [UInt8], source: [UInt8])] = []
        host.execution.forEachSystemKey(.script) { key, value, _ in
            if key[0] == UInt8(ascii: "f") { sources.append((key.dropFirst(1).array, value.array)) }
        }
        sources = sources.ordered { $0.name.lexicographicallyPrecedes($1.name) }
        var all: [FunctionLibrary] = []
        for (_, source) in sources {
            // A library that this build can no longer load has no functions, but its source is kept.
            if case .success(let library) = source.withView({ load($0, isNew: false) }) { all.append(library) }
        }
        libraries = all
        return all
    }

    /// Finds a function by name, ignoring case.
    func function(_ name: ByteView) -> ScriptFunction? {
        for library in loadedLibraries() {
            for function in library.functions where function.name.withView({ ScriptEngine.isSame($0, name) }) { return function }
        }
        return nil
    }

    private static func isSame(_ a: ByteView, _ b: ByteView) -> Bool {
        a.count == b.count && (0..<a.count).allSatisfy { lowercased(a[$0]) == lowercased(b[$0]) }
    }

    struct LoadError: Error {
        let text: [UInt8]
        init(_ text: String) { self.text = Array(text.utf8) }
        init(_ text: [UInt8]) { self.text = text }
    }

    /// Runs the source of a library, which registers its functions.
    ///
    /// - Parameter isNew: whether `newSourceLimits` apply.
    func load(_ source: ByteView, isNew: Bool) -> Result<FunctionLibrary, LoadError> {
        var header = ScriptHeader()
        if let rejection = ScriptHeader.readLibrary(source, into: &header) { return .failure(LoadError(rejection)) }
        engine.limits = isNew ? ScriptEngine.newSourceLimits : ScriptEngine.loadLimits
        host.countsRegistrations = isNew
        host.execution.scripting.slice -= source.count * ScriptEngine.instructionsPerByte
        let script: Engine.Unit
        do throws(Engine.CompileError) {
            script = try engine.compile(source.dropFirst(header.byteCount), name: ByteView("@user_function"))
        } catch { return .failure(LoadError(Array("ERR Error compiling function: ".utf8) + error.message)) }
        host.beginLoading()
        engine.beginLibrary(seed: 0, globals: loadGlobals)
        engine.call(script.function, with: [])
        let progress = resumeLoading()
        host.execution.scripting.slice -= engine.instructionsUsed
        var error: LoadError?
        if case .finished = progress {
            if host.registered.isEmpty { error = LoadError("ERR No functions registered") }
        } else if case .exceeded(.instructions) = progress {
            error = LoadError(
                "ERR Error registering functions: FUNCTION LOAD timeout: the source was stopped after \(engine.limits.instructionsMax) instructions, which is the limit"
            )
        } else {
            let text = failure(progress)
            error = LoadError(Array("ERR Error registering functions: ".utf8) + text.view.array)
        }
        let functions = error == nil ? host.registered : []
        host.endLoading()
        let objects = engine.endLibrary(keeping: functions.map(\.callback))
        if let error {
            for unit in [objects, script] { engine.discard(unit) }
            return .failure(error)
        }
        return .success(
            FunctionLibrary(
                name: header.name, functions: functions.ordered { $0.name.lexicographicallyPrecedes($1.name) },
                units: [objects, script]))
    }

    /// The error that prevents adding or replacing these libraries, if any. Function names must be unique across libraries.
    func rejectionReason(adding libraries: [FunctionLibrary], usesNewLimits: Bool) -> String? {
        let replaced = Set(libraries.map(\.name))
        let others = loadedLibraries().filter { !replaced.contains($0.name) }
        let count = (others + libraries).reduce(0) { $0 + $1.functions.count }
        if usesNewLimits && count > ScriptEngine.functionsMax { return ScriptEngine.tooManyFunctions }
        host.execution.scripting.slice -= count * 100
        func key(_ function: ScriptFunction) -> [UInt8] { function.name.map { lowercased($0) } }
        var taken = Set(others.flatMap(\.functions).map(key))
        for library in libraries {
            if let function = library.functions.first(where: { taken.contains(key($0)) }) {
                return "ERR Function \(String(decoding: function.name, as: UTF8.self)) already exists"
            }
            taken.formUnion(library.functions.map(key))
        }
        return nil
    }

    /// Adds a library, replacing one with the same name.
    func add(_ library: FunctionLibrary) {
        removeLibrary(library.name)
        var all = loadedLibraries()
        all.insert(library, at: all.firstIndex { library.name.lexicographicallyPrecedes($0.name) } ?? all.count)
        libraries = all
    }

    /// Removes a library, if it exists.
    func removeLibrary(_ name: [UInt8]) {
        var all = loadedLibraries()
        host.execution.scripting.slice -= all.count * 20
        guard let position = all.firstIndex(where: { $0.name == name }) else { return }
        discard(all.remove(at: position))
        libraries = all
    }

    func removeLibraries() {
        for library in libraries ?? [] { discard(library) }
        libraries = []
    }

    func discard(_ library: FunctionLibrary) { for unit in library.units { engine.discard(unit) } }
}
