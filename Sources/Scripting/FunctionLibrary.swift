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

    /// Names are compared without case.
    var key: [UInt8] { name.map { lowercased($0) } }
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

    /// All libraries. The first call after a restart loads them from their sources.
    func loadedLibraries() -> LibraryTable {
        if let libraries { return libraries }
        var sources: [(name: [UInt8], source: [UInt8])] = []
        host.execution.forEachSystemKey(.script) { key, value, _ in
            if key[0] == UInt8(ascii: "f") { sources.append((key.dropFirst(1).array, value.array)) }
        }
        sources = sources.ordered { $0.name.lexicographicallyPrecedes($1.name) }
        let all: LibraryTable = LibraryTable()
        for (_, source) in sources {
            // A library that this build can no longer load has no functions, but its source is kept.
            if case .success(let library) = source.withView({ load($0, isNew: false) }) { all.add(library) }
        }
        libraries = all
        return all
    }

    /// Finds a function by name, ignoring case.
    func function(_ name: ByteView) -> ScriptFunction? { loadedLibraries().function(name) }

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
        let (all, replaced): (LibraryTable, Set<[UInt8]>) = (loadedLibraries(), Set(libraries.map(\.name)))
        let added: Int = libraries.reduce(0) { $0 + $1.functions.count }
        let count: Int = replaced.reduce(all.functionCount + added) { $0 - (all[$1]?.functions.count ?? 0) }
        if usesNewLimits && count > ScriptEngine.functionsMax { return ScriptEngine.tooManyFunctions }
        host.execution.scripting.slice -= added * 100
        var taken: Set<[UInt8]> = []
        func isTaken(_ function: ScriptFunction) -> Bool {
            taken.contains(function.key) || all.owner(of: function).map { !replaced.contains($0) } == true
        }
        for library in libraries {
            if let function = library.functions.first(where: isTaken) {
                return "ERR Function \(String(decoding: function.name, as: UTF8.self)) already exists"
            }
            taken.formUnion(library.functions.map(\.key))
        }
        return nil
    }

    /// Adds a library, replacing one with the same name.
    func add(_ library: FunctionLibrary) {
        removeLibrary(library.name)
        host.execution.scripting.slice -= library.functions.count * 100
        loadedLibraries().add(library)
    }

    /// Removes a library, if it exists.
    func removeLibrary(_ name: [UInt8]) {
        guard let library = loadedLibraries().remove(name) else { return }
        host.execution.scripting.slice -= library.functions.count * 100
        discard(library)
    }

    func removeLibraries() {
        for library in libraries?.ordered ?? [] { discard(library) }
        libraries = LibraryTable()
    }

    func discard(_ library: FunctionLibrary) { for unit in library.units { engine.discard(unit) } }
}
