import Base

extension Engine {
    /// Protects global variables as Redis does: scripts can't change them, nor the tables of the library, and reading an
    /// undefined one is an error. `setGlobal` still works.
    package func seal(_ globals: Table) {
        let metatable = heap.makeTable(entries: 1)
        let missing = makeFunction { call throws(Failure) in
            let name = call.machine.text(of: call[1]).string?.text ?? ""
            throw .text("Script attempted to access nonexistent global variable '\(name)'", call.heap)
        }
        metatable.put(Value(heap.makeName(ByteView(Event.index.name))), missing, heap)
        globals.fields.pointee.metatable = metatable.object
        protect(globals)
        if let strings = machine.state.pointee.stringMetatable { protect(strings) }
    }

    /// Makes a table and all tables that it refers to read-only. A script that writes to one gets "Attempt to modify a readonly
    /// table".
    package func protect(_ table: Table) {
        check(isBeingSetUp, "tables are protected before the first run")
        if table.isReadOnly { return }
        table.fields.pointee.header.flags.insert(.readOnly)
        if let metatable = table.metatable { protect(metatable) }
        var position = 0
        while let (_, value) = table.next(&position) { if let inner = value.table { protect(inner) } }
    }

    /// Lets strings have methods: `("x"):rep(3)`.
    func makeStringMetatable(_ library: Table) {
        let metatable = heap.makeTable(entries: 1)
        metatable.put(Value(heap.makeName(ByteView(Event.index.name))), Value(library), heap)
        machine.state.pointee.stringMetatable = metatable
    }
}
