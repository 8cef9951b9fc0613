import Base
import RESP

/// The loaded libraries and their functions, by name. Adding or removing a library takes time only for its own functions.
final class LibraryTable {
    private var libraries: [[UInt8]: FunctionLibrary] = [:]
    /// By `ScriptFunction.key`.
    private var functions: [[UInt8]: (function: ScriptFunction, library: [UInt8])] = [:]
    /// The function that was found last. Comparing its name is cheaper than hashing one.
    private var recent: ScriptFunction?
    private(set) var functionCount: Int = 0

    var count: Int { libraries.count }
    /// Sorted by name.
    var ordered: [FunctionLibrary] { libraries.values.ordered { $0.name.lexicographicallyPrecedes($1.name) } }

    subscript(name: [UInt8]) -> FunctionLibrary? { libraries[name] }

    /// Finds a function by name, ignoring case.
    func function(_ name: ByteView) -> ScriptFunction? {
        if let recent, recent.name.withView({ $0.equals(name) }) { return recent }
        recent = functions[(0..<name.count).map { lowercased(name[$0]) }]?.function
        return recent
    }

    /// The library that has a function of the same name.
    func owner(of function: ScriptFunction) -> [UInt8]? { functions[function.key]?.library }

    /// In FUNCTION RESTORE, a library may take over a name from one that is replaced after it.
    func add(_ library: FunctionLibrary) {
        let earlier: FunctionLibrary? = libraries.updateValue(library, forKey: library.name)
        check(earlier == nil, "a library is removed before it is replaced")
        // Of a library's names that differ only in case, the first one is found.
        for function in library.functions.reversed() { functions[function.key] = (function, library.name) }
        functionCount += library.functions.count
        recent = nil
    }

    func remove(_ name: [UInt8]) -> FunctionLibrary? {
        guard let library = libraries.removeValue(forKey: name) else { return nil }
        for function in library.functions where owner(of: function) == name { functions[function.key] = nil }
        functionCount -= library.functions.count
        recent = nil
        return library
    }
}
