import Base

extension Engine {
    /// Installs the standard globals and the built-in libraries.
    func installLanguage() throws(Failure) {
        for name in [
            "nil", "true", "false", "boolean", "number", "string", "table", "function", "thread", "userdata", "n", "KEYS", "ARGV",
        ] {
            _ = heap.makeName(name)
        }
        try globals.set(heap.makeName("_G"), Value(globals), heap)
        try globals.set(heap.makeName("_VERSION"), Value(heap.makeName("Lua 5.1")), heap)
        for library in [Library.base, .coroutine, .table] { try install(library) }
        let state = machine.state
        state.pointee.rest = try evaluate(ByteView("return function() end"), name: ByteView("=[C]"), [])[0]
        state.pointee.relay = try evaluate(
            ByteView("return function(f, ...) return f(...) end"), name: ByteView("=[C]"), [])[0]
        state.pointee.attempt = try evaluate(
            ByteView("local pcall = pcall return function(f) return pcall(f) end"), name: ByteView("=[C]"), [])[0]
        for library in [Library.string, .math, .os, .bit, .struct, .cjson, .cmsgpack] { try install(library) }
        // Aliases under older names.
        for (library, name, older) in [("string", "gmatch", "gfind"), ("math", "fmod", "mod")] {
            guard let table = globals.get(heap.makeName(library), heap).table else { continue }
            try table.set(heap.makeName(older), table.get(heap.makeName(name), heap), heap)
        }
        state.pointee.next = globals.get(heap.makeName("next"), heap)
        state.pointee.nextIndex = makeFunction(BaseLibrary.nextIndex)
        try install(
            Library(
                nil,
                [
                    (
                        "pairs",
                        { call throws(Failure) in
                            let table = try call.table(0)
                            call.push(call.machine.state.pointee.next)
                            call.push(Value(table))
                            call.push(.nil)
                        }
                    ),
                    (
                        "ipairs",
                        { call throws(Failure) in
                            let table = try call.table(0)
                            call.push(call.machine.state.pointee.nextIndex)
                            call.push(Value(table))
                            call.push(0)
                        }
                    ),
                ]))
        try installSort()
    }

    private func installSort() throws(Failure) {
        let sort = try evaluate(ByteView(TableLibrary.sortSource), name: ByteView("=[C]"), [makeFunction(TableLibrary.failOrder)])
        guard let table = globals.get(heap.makeName("table"), heap).table else { return }
        try table.set(heap.makeName("sort"), makeFunction(TableLibrary.sort, capturing: sort), heap)
    }
}
