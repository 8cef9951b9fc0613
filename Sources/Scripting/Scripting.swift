// Scripting: runs scripts and functions, between `Lua` and `Database`.
//
// Owns EVAL, SCRIPT, FUNCTION and FCALL, the compiled code, the `redis` table of scripts, and the conversion of replies in both
// directions. It owns no replicated state: sources, limits and decisions from the log belong to `Database`, which uses this
// module only through `ScriptRunner`.
//
// Start with `ScriptingCommands`, then `ScriptEngine` (one run) and `ScriptHost` (what a script calls). See
// docs/internals/scripting.md.
