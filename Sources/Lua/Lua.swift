// Lua: the Lua 5.1 engine that runs scripts, the same on every node.
//
// Owns the language: compiler, virtual machine, heap with its collector, the library. It knows nothing of the store: a host gives
// it native functions. It never does I/O, reads no clock, has no randomness but the seed that the host gives, and nothing that a
// script can see depends on addresses, on the order of a hash table or on the C library. Every *run* (one execution of a script)
// is bounded (`Limits`) and may pause between any two instructions.
//
// Start with `Value` (eight bytes; numbers, strings, tables), `Engine` (one for many runs) and `Call` (what a native function
// sees).
//
// Writing a native function, in Sources/Lua/Library:
//
//     extension Library {
//         static let example = Library("example", [
//             ("double", { call throws(Failure) in call.push(try call.number(0) * 2) }),
//             ("reverse", reverse),
//         ])
//     }
//
// - Arguments count from 0: `call[0]` is any value, `call.number(0)`, `.integer`, `.string`, `.table` convert as Lua's library
//   does and throw its errors ("bad argument #1 to 'double' (number expected, got nil)"). Results are pushed in order.
// - Errors: `throw .message("text")`, `.text("made from \(parts)", call.heap)`, `.argument(0, "invalid value")`,
//   `.value(anything)`.
// - Strings are `ByteString` (`string.view` are its bytes), made by `call.heap.makeString(view)`; tables are `Table`, made by
//   `call.heap.makeTable()`, read by `table.get(key, heap)`, written by `try table.set(key, value, heap)`, walked by
//   `table.next(&place)`; all without metamethods.
// - No value is collected while a native function runs. It may not keep values for later, except in `call.closure(capturing:)`
//   (as the iterator that `string.gmatch` returns).
// - A native function calls Lua by asking for it and returning: `call.run(function, arguments, step: 1)`. It is then called again
//   with `call.step == 1`, the same arguments, what it had pushed as `call.kept(0)`… and the results as `call.answer(0)`….
// - Before something is built that is much larger than the arguments: `try call.heap.requireMemory(forString: bytes)`. Work that
//   grows with what a function is given is counted: `call.heap.charge(bytes:)`, or `try call.charge(steps)`, which throws at the
//   limit.
// - `call.random` is the generator of the run, for `math.random`.
//
// Running scripts from a host:
//
//     let engine = Engine(limits: limits)
//     engine.host = store                       // native functions see it as `call.host`
//     try engine.install(redisLibrary)          // a `Library`, as above
//     engine.seal(engine.globals)               // read-only globals, as Redis has them
//     let script = try engine.compile(source, name: ByteView("@user_script"))   // throws Lua's message; keep it for many runs
//
//     engine.begin(seed: seed)
//     engine.setGlobal("KEYS", Value(keys))     // made by `engine.heap.makeTable`
//     engine.call(script.function, with: [])
//     while true {
//         switch engine.resume(budget: 100_000) {
//         case .paused: …                       // let others work, then resume
//         case .waiting: …                      // a native function said `call.wait(step:)`
//         case .finished(let values): …         // convert them now: they are freed with the run
//         case .failed(let error): …            // a string, or a table with `err`
//         case .exceeded(let limit): …
//         }
//     }
//     engine.end()                              // also when a run is abandoned midway
//
// - Functions that last (`redis.register_function`): `beginLibrary` … `endLibrary(keeping:)` in place of `begin` … `end`; a run's
//   changes to their variables are undone when it ends. `discard` frees them.
// - Another table of globals for a run: `heap.makeTable()` during set-up, `install(_:in:)`, `seal`, and `begin(seed:globals:)`.
