import Testing

@testable import Lua

/// The libraries that Redis adds: `cjson`, `cmsgpack`, `struct`, `bit`.
@Suite struct RedisLibraryTests {
    @Test func cjsonEncodesAndDecodes() throws {
        try StringLibraryTests.expect([
            ("cjson.encode({1, 'a/b', cjson.null, true, 0.1})", "-> '[1,\"a\\/b\",null,true,0.1]'"),
            ("cjson.encode({})", "-> '{}'"),
            ("cjson.encode({z = 1, a = 2, m = 3})", "-> '{\"z\":1,\"a\":2,\"m\":3}'"),
            ("cjson.encode({[100] = 1})", "error: Cannot serialise table: excessively sparse array"),
            ("cjson.encode(print)", "error: Cannot serialise function: type not supported"),
            ("cjson.encode(1 / 0)", "error: Cannot serialise number: must not be NaN or Inf"),
            ("cjson.encode()", "error: bad argument #1 to 'encode' (expected 1 argument)"),
            ("cjson.decode('{\"a\": [1, 2.5, null], \"b\": \"\\\\u00e9\"}')", "-> {'a'={1=1 2=2.5 3=userdata} 'b'='\\195\\169'}"),
            ("cjson.decode('[1,]')", "error: Expected value but found T_ARR_END at character 4"),
            ("cjson.decode('{1:2}')", "error: Expected object key string but found T_NUMBER at character 2"),
            ("cjson.decode('\"abc')", "error: Expected value but found unexpected end of string at character 5"),
            ("cjson.decode(('['):rep(1001))", "error: Found too many nested data structures (1001) at character 1001"),
            (
                "(function() local t = {} for i = 1, 1000 do t = {t} end return cjson.encode(t) end)()",
                "error: Cannot serialise, excessive nesting (1001)"
            ),
        ])
    }

    /// Settings last until the end of the run, and apply to one instance of the library.
    @Test func cjsonSettingsApplyPerInstance() throws {
        try StringLibraryTests.expect([
            ("cjson.encode_sparse_array(true, 1)", "-> true 1 10"), ("cjson.encode({[100] = 1})", "-> '{\"100\":1}'"),
            (
                "cjson.encode_number_precision(15)",
                "error: bad argument #1 to 'encode_number_precision' (expected integer between 1 and 14)"
            ),
            ("cjson.encode_number_precision(3)", "-> 3"), ("cjson.encode(1234.5)", "-> '1.23e+03'"),
            ("cjson.new().encode(1234.5)", "-> '1234.5'"), ("cjson.decode_max_depth(1)", "-> 1"),
            ("cjson.decode('[[]]')", "error: Found too many nested data structures (2) at character 2"),
        ])
        try StringLibraryTests.expect([("cjson.encode(1234.5)", "-> '1234.5'")])
    }

    @Test func cmsgpackPacksAndUnpacks() throws {
        try StringLibraryTests.expect([
            ("cmsgpack.pack({1, 'a'}, {k = -33}, 1.5, nil)", "-> '\\146\\1\\161a\\129\\161k\\208\\223\\202?\\192\\0\\0\\192'"),
            ("cmsgpack.unpack('\\146\\1\\161a\\195')", "-> {1=1 2='a'} true"), ("cmsgpack.unpack_one('\\1\\2', 1)", "-> -1 2"),
            ("cmsgpack.unpack('\\221\\255\\255\\255\\255')", "error: Missing bytes in input."),
        ])
    }

    @Test func structPacksAndUnpacks() throws {
        try StringLibraryTests.expect([
            ("struct.pack('>I2hbs', 258, -2, 3, 'ab')", "-> '\\1\\2\\255\\254\\3ab\\0'"),
            ("struct.unpack('<i4bc0', '\\254\\255\\255\\255\\2abc')", "-> -2 'ab' 8"), ("struct.size('!i4bi4')", "-> 12"),
            ("struct.pack('i33', 1)", "error: integral size 33 is larger than limit of 32"),
            ("struct.pack('y')", "error: bad argument #1 to 'pack' (invalid format option 'y')"),
        ])
    }

    @Test func bitOperationsGiveTheExpectedResults() throws {
        try StringLibraryTests.expect([
            ("bit.tobit(2147483648)", "-> -2147483648"), ("bit.band(255, 15, 6)", "-> 6"),
            ("bit.rol(0x12345678, 4)", "-> 591751041"),
            ("bit.tohex(-1, -4)", "-> 'FFFF'"),
            ("bit.bnot()", "error: bad argument #1 to 'bnot' (number expected, got no value)"),
        ])
    }
}
