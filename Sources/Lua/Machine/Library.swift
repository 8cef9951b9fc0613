/// A named set of native functions and constants, such as `math`.
package struct Library: Sendable {
    /// The name of the global variable that holds the table; nil to install the functions as globals.
    package var name: String?
    /// The functions with their names.
    package var functions: [(name: String, function: NativeFunction)]
    /// Constants that are not heap objects: numbers and `cjson.null`.
    package var constants: [(name: String, value: Value)]
    /// String constants, such as the library's version.
    package var texts: [(name: String, text: String)]
    /// Whether the functions share a settings table, as `call[captured: 0]`. A script's changes to it last until the end of its
    /// run.
    package var hasSettings: Bool

    /// A library.
    package init(
        _ name: String?, _ functions: [(name: String, function: NativeFunction)], constants: [(name: String, value: Value)] = [],
        texts: [(name: String, text: String)] = [], hasSettings: Bool = false
    ) {
        self.name = name
        self.functions = functions
        self.constants = constants
        self.texts = texts
        self.hasSettings = hasSettings
    }
}
