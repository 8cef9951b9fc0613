import Lua

/// The table fields that identify reply types in Lua, created once for all runs.
struct LuaNames {
    let error, status, double, bigNumber, verbatim, format, string, map, set: ByteString

    init(_ engine: Engine) {
        error = engine.makeName("err")
        status = engine.makeName("ok")
        double = engine.makeName("double")
        bigNumber = engine.makeName("big_number")
        verbatim = engine.makeName("verbatim_string")
        format = engine.makeName("format")
        string = engine.makeName("string")
        map = engine.makeName("map")
        set = engine.makeName("set")
    }
}
