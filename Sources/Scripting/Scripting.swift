// Scripting: scripts and functions at work, between `Lua` and `Database`.
//
// Owns EVAL, SCRIPT, FUNCTION and FCALL, what is compiled, the library `redis` of scripts, and the translation of replies in both directions.
// It never owns anything replicated: sources, limits and the log's orders are `Database`'s, which knows this module as a `ScriptRunner`.
//
// Start with `ScriptingCommands`, then `ScriptEngine` (a run) and `ScriptHost` (what a script calls); docs/internals/scripting.md.
