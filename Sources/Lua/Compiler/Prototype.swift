import Base

/// A compiled function in the heap. All closures of the function share it.
struct Prototype {
    let object: UnsafeMutableRawPointer

    init(_ object: UnsafeMutableRawPointer) { self.object = object }

    @inline(__always)
    var fields: UnsafeMutablePointer<PrototypeObject> { object.assumingMemoryBound(to: PrototypeObject.self) }

    /// The source line of the instruction at `position`.
    func line(at position: Int) -> Int {
        check(
            position >= 0 && position < Int(fields.pointee.codeCount),
            "a line number is looked up only for an existing instruction")
        return Int(fields.pointee.lines[position])
    }

    /// The name of the local variable that a register holds at the instruction `position`, if any.
    func variable(_ register: Int, at position: Int) -> ByteString? {
        for index in 0..<Int(fields.pointee.variableCount) {
            let variable = fields.pointee.variables[index]
            if variable.register == register && variable.start <= position && position < variable.end {
                return ByteString(variable.name)
            }
        }
        return nil
    }
}

struct PrototypeObject {
    var header: ObjectHeader
    var code: UnsafeMutablePointer<Instruction>
    var constants: UnsafeMutablePointer<Value>
    /// The prototypes of the nested functions.
    var children: UnsafeMutablePointer<UnsafeMutableRawPointer>
    var lines: UnsafeMutablePointer<UInt32>
    var captures: UnsafeMutablePointer<CaptureDescription>
    var variables: UnsafeMutablePointer<VariableDescription>
    /// The source's name, which precedes the line number in error messages.
    var chunk: UnsafeMutableRawPointer
    var codeCount: UInt32
    var constantCount: UInt32
    var childCount: UInt32
    var variableCount: UInt32
    var captureCount: UInt8
    var parameterCount: UInt8
    var stackSize: UInt8
    var isVariadic: Bool
    var needsArgumentTable: Bool
    /// Whether the function is part of the built-in library. Errors in such functions have no source position.
    var isLibrary: Bool
    var lineDefined: UInt32
}

/// Where a new closure finds a variable to capture: in a register of the enclosing function (`isLocal`), or among that function's
/// own captured variables.
struct CaptureDescription {
    var name: UnsafeMutableRawPointer
    var isLocal: Bool
    var place: UInt8
}

/// A local variable's name and register, and the range of instructions in which it is in scope.
struct VariableDescription {
    var name: UnsafeMutableRawPointer
    var register: UInt32
    var start: UInt32
    var end: UInt32
}

extension Heap {
    private func copy<Element: BitwiseCopyable>(_ elements: [Element]) -> UnsafeMutablePointer<Element> {
        let bytes = elements.count * MemoryLayout<Element>.stride
        let memory = state.pointee.allocator.allocate(max(bytes, 8)).assumingMemoryBound(to: Element.self)
        elements.withUnsafeBufferPointer { if let first = $0.baseAddress { memory.initialize(from: first, count: $0.count) } }
        return memory
    }

    private func drop<Element>(_ memory: UnsafeMutablePointer<Element>, _ count: UInt32) {
        state.pointee.allocator.deallocate(memory, max(Int(count) * MemoryLayout<Element>.stride, 8))
    }

    func makePrototype(_ builder: FunctionBuilder, chunk: ByteString, isLibrary: Bool) -> Prototype {
        let object = makeObject(.prototype, bytes: MemoryLayout<PrototypeObject>.size)
        let header = Heap.header(object).pointee
        let variables = builder.variables.map {
            VariableDescription(name: $0.name.object, register: UInt32($0.register), start: UInt32($0.start), end: UInt32($0.end))
        }
        object.assumingMemoryBound(to: PrototypeObject.self).initialize(
            to: PrototypeObject(
                header: header, code: copy(builder.code), constants: copy(builder.constants),
                children: copy(builder.children.map(\.object)),
                lines: copy(builder.lines),
                captures: copy(
                    builder.captures.map { CaptureDescription(name: $0.name.object, isLocal: $0.isLocal, place: UInt8($0.place)) }
                ),
                variables: copy(variables), chunk: chunk.object, codeCount: UInt32(builder.code.count),
                constantCount: UInt32(builder.constants.count), childCount: UInt32(builder.children.count),
                variableCount: UInt32(variables.count), captureCount: UInt8(builder.captures.count),
                parameterCount: UInt8(builder.parameterCount), stackSize: UInt8(builder.stackSize),
                isVariadic: builder.isVariadic,
                needsArgumentTable: builder.needsArgumentTable, isLibrary: isLibrary, lineDefined: UInt32(builder.lineDefined)))
        let prototype = Prototype(object)
        prototype.verify()
        return prototype
    }

    /// Frees the arrays that a prototype owns.
    func dropParts(of prototype: Prototype) {
        let fields = prototype.fields.pointee
        drop(fields.code, fields.codeCount)
        drop(fields.constants, fields.constantCount)
        drop(fields.children, fields.childCount)
        drop(fields.lines, fields.codeCount)
        drop(fields.captures, UInt32(fields.captureCount))
        drop(fields.variables, fields.variableCount)
    }
}
