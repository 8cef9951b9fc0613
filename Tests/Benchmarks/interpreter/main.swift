import Base
import Glibc
import Lua

// kvlua FILE [BUDGET]: runs a Lua program as `lua5.1 FILE` does, pausing after each BUDGET instructions. For
// `Tests/Benchmarks/run lua`.

/// The contents of a file, or nil if it can't be read.
func contents(of path: String) -> [UInt8]? {
    guard let file = fopen(path, "r") else { return nil }
    defer { fclose(file) }
    var bytes: [UInt8] = []
    var part = [UInt8](repeating: 0, count: 1 << 16)
    while true {
        let count = fread(&part, 1, part.count, file)
        if count <= 0 { return bytes }
        bytes += part[..<count]
    }
}

/// Buffers the program's output.
final class Output {
    private var bytes: [UInt8] = []

    func append(_ more: ByteView) {
        bytes += more.array
        if bytes.count > 1 << 16 { flush() }
    }

    func flush(to descriptor: Int32 = 1) {
        var place = 0
        while place < bytes.count {
            let count = bytes.withUnsafeBytes { write(descriptor, $0.baseAddress.unsafelyUnwrapped + place, $0.count - place) }
            if count <= 0 { break }
            place += count
        }
        bytes = []
    }
}

func fail(_ text: String) -> Never {
    let message = Output()
    Array("kvlua: \(text)\n".utf8).withView { message.append($0) }
    message.flush(to: 2)
    exit(1)
}

let printSource: StaticString = """
    local write, tostring, select, concat = write, tostring, select, table.concat
    function print(...)
        local texts = {}
        for i = 1, select('#', ...) do texts[i] = tostring((select(i, ...))) end
        write(concat(texts, '\\t') .. '\\n')
    end
    """

guard CommandLine.arguments.count > 1 else { fail("give the path of a program") }
let path = CommandLine.arguments[1]
let budget = CommandLine.arguments.count > 2 ? Int(CommandLine.arguments[2]) ?? 1_000_000 : 1_000_000
guard let source = contents(of: path) else { fail("\(path) can't be read") }

var limits = Limits()
limits.instructionsMax = 1 << 50
limits.bytesMax = 1 << 30
let engine = Engine(limits: limits)
let output = Output()
engine.host = output
try engine.install(
    Library(
        nil,
        [
            ("write", { call throws(Failure) in (call.host as? Output)?.append(try call.string(0).view) })
        ]))
try engine.install(Library("string", []))
try engine.install(Library("os", [("clock", { call throws(Failure) in call.push(Double(clock()) / 1e6) })]))
_ = try engine.evaluate(ByteView(printSource), name: ByteView("=print"), [])

let unit: Engine.Unit
do {
    unit = try source.withView { text in try Array("@\(path)".utf8).withView { try engine.compile(text, name: $0) } }
} catch let error as Engine.CompileError {
    fail(String(decoding: error.message, as: UTF8.self))
}
engine.begin(seed: 1)
engine.call(unit.function, with: [])
while true {
    switch engine.resume(budget: budget) {
    case .paused, .waiting: continue
    case .finished:
        output.flush()
        exit(0)
    case .failed(let error):
        output.flush()
        fail(error.string?.text ?? "(error object is a \(error.kind.name) value)")
    case .exceeded(let limit): fail("the program takes too many \(limit == .memory ? "bytes" : "instructions")")
    }
}
