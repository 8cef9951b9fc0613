import Base
import Foundation
import Synchronization
import Testing

@testable import Lua

/// Runs programs as the stand-alone interpreter does, and captures the output of `print`.
enum LuaProgram {
    final class Output {
        var bytes: [UInt8] = []
        var lines: [String] { String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init) }
    }

    static let printSource: StaticString = """
        local write, tostring, select, concat = write, tostring, select, table.concat
        function print(...)
            local texts = {}
            for i = 1, select('#', ...) do texts[i] = tostring((select(i, ...))) end
            write(concat(texts, '\\t') .. '\\n')
        end
        """

    static func engine(_ output: Output, limits: Limits = Limits()) throws -> Engine {
        let engine = Engine(limits: limits)
        engine.host = output
        try engine.install(
            Library(
                nil,
                [("write", { call throws(Failure) in (call.host as? Output)?.bytes += try call.string(0).view.array })]))
        _ = try engine.evaluate(ByteView(printSource), name: ByteView("=print"), [])
        return engine
    }

    static func compile(_ source: String, _ engine: Engine, name: String = "@test") throws -> Engine.Unit {
        try Array(source.utf8).withView { text in try Array(name.utf8).withView { try engine.compile(text, name: $0) } }
    }

    /// Returns the lines that a program prints. An uncaught error is the last line.
    static func run(_ source: String, name: String = "@test", budget: Int = 1 << 30, limits: Limits = Limits()) throws -> [String]
    {
        try measure(source, name: name, limits: limits) { budget }.lines
    }

    /// Like `run`, but takes a budget for each slice and also returns the instruction count.
    static func measure(
        _ source: String, name: String = "@test", limits: Limits = Limits(), budget: () -> Int
    ) throws -> (lines: [String], instructions: Int) {
        let output = Output()
        let engine = try engine(output, limits: limits)
        let unit: Engine.Unit
        do { unit = try compile(source, engine, name: name) } catch let error as Engine.CompileError {
            return ([String(decoding: error.message, as: UTF8.self)], 0)
        }
        engine.begin(seed: 1)
        engine.call(unit.function, with: [])
        var last: String?
        running: while true {
            switch engine.resume(budget: budget()) {
            case .paused, .waiting: continue
            case .finished: break running
            case .failed(let error):
                last = error.string?.text ?? "(error object is a \(error.kind.name) value)"
                break running
            case .exceeded(let limit):
                last = "exceeded: \(limit)"
                break running
            }
        }
        let instructions = engine.instructionsUsed
        engine.end()
        return (output.lines + (last.map { [$0] } ?? []), instructions)
    }

    /// Runs `body` on a stack as large as the main thread's. Test threads have a sixteenth of that, which is too small for the
    /// deepest allowed nesting in a debug build.
    static func onLargeStack(_ body: @escaping @Sendable () throws -> [String]) throws -> [String] {
        let done = DispatchSemaphore(value: 0)
        let box = Box()
        let thread = Thread {
            let found = Result { try body() }
            box.result.withLock { $0 = found }
            done.signal()
        }
        thread.stackSize = 8 << 20
        thread.start()
        done.wait()
        guard let found = box.result.withLock({ $0 }) else { return [] }
        return try found.get()
    }

    private final class Box: Sendable {
        let result = Mutex<Result<[String], any Error>?>(nil)
    }
}
