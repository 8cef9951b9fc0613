import Base
import Database
import Lua

/// The `redis` table that a library's source sees while it loads. It can register functions but has no access to data.
extension ScriptHost {
    static func loadLibrary(_ name: String) -> Library {
        var library = ScriptHost.library(name)
        library.functions = [("register_function", register)] + library.functions.filter { $0.name == "log" }
        library.constants.removeAll { $0.name.hasPrefix("REPL_") }
        return library
    }

    /// `redis.register_function(name, callback)`, or with a table of named arguments.
    private static func register(_ call: inout Call) throws(Failure) {
        let host = host(call)
        if !host.isLoading { throw raised("ERR redis.register_function can only be called on FUNCTION LOAD command", call.heap) }
        let function: ScriptFunction
        switch call.count {
        case 1: function = try named(call)
        case 2:
            guard let name = bytes(call[0], call) else {
                throw raised("ERR first argument to redis.register_function must be a string", call.heap)
            }
            if call[1].kind != .function {
                throw raised("ERR second argument to redis.register_function must be a function", call.heap)
            }
            function = ScriptFunction(name: name, description: nil, flags: [], callback: call[1])
        default: throw raised("ERR wrong number of arguments to redis.register_function", call.heap)
        }
        if !ScriptHeader.isName(function.name) {
            throw raised(
                "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long",
                call.heap)
        }
        if !host.registeredNames.insert(function.name).inserted {
            throw raised("ERR Function already exists in the library", call.heap)
        }
        if host.countsRegistrations { try call.charge(200 + function.name.count + (function.description?.count ?? 0)) }
        host.registered.append(function)
    }

    private static func named(_ call: Call) throws(Failure) -> ScriptFunction {
        guard let table = call[0].table else {
            throw raised(
                "ERR calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).",
                call.heap)
        }
        var name: [UInt8]?
        var description: [UInt8]?
        var flags: ScriptFlags = []
        var callback: Value?
        var position = 0
        while let (key, value) = table.next(&position) {
            guard let key = key.string else {
                throw raised("ERR named argument key given to redis.register_function is not a string", call.heap)
            }
            switch key.text.lowercased() {
            case "function_name":
                name = bytes(value, call)
                if name == nil {
                    throw raised("ERR function_name argument given to redis.register_function must be a string", call.heap)
                }
            case "description":
                description = bytes(value, call)
                if description == nil {
                    throw raised("ERR description argument given to redis.register_function must be a string", call.heap)
                }
            case "callback":
                if value.kind != .function {
                    throw raised("ERR callback argument given to redis.register_function must be a function", call.heap)
                }
                callback = value
            case "flags":
                guard let list = value.table else {
                    throw raised(
                        "ERR flags argument to redis.register_function must be a table representing function flags", call.heap)
                }
                var index = 1
                while !list.get(index).isNil {
                    guard let flag = list.get(index).string.flatMap({ ScriptFlags.named($0.text.lowercased()) }) else {
                        throw raised("ERR unknown flag given", call.heap)
                    }
                    flags.insert(flag)
                    index += 1
                }
            default: throw raised("ERR unknown argument given to redis.register_function", call.heap)
            }
        }
        guard let name else { throw raised("ERR redis.register_function must get a function name argument", call.heap) }
        guard let callback else { throw raised("ERR redis.register_function must get a callback argument", call.heap) }
        return ScriptFunction(name: name, description: description, flags: flags, callback: callback)
    }

    /// The bytes of a string, or a number formatted as text. Nil for other values.
    private static func bytes(_ value: Value, _ call: Call) -> [UInt8]? {
        if let string = value.string { return string.view.array }
        return value.number == nil ? nil : call.text(of: value).array
    }
}
