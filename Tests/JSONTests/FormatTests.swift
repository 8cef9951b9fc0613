import Base
import RESP
import Testing

@testable import JSON
@testable import TestSupport

@Suite struct FormatTests {
    @Test func textIsNormalized() {
        expectTable(
            #"""
             [ 1 , { "a" : null } , true , false , [ ] , { } ]  => [1,{"a":null},true,false,[],{}]
            {"b":1,"a":2,"b":3} => {"b":3,"a":2}
            {"a":1,"\u0061":2,"":3} => {"a":2,"":3}
            "\u00e9\ud83d\ude00\/\b\f\n\r\t\"\\\u0000\u001F" => "é😀/\b\f\n\r\t\"\\\u0000\u001f"
            [0,63,64,-1,127,128,-128,-129,4294967296] => [0,63,64,-1,127,128,-128,-129,4294967296]
            [-9223372036854775808,18446744073709551615] => [-9223372036854775808,18446744073709551615]
            [-9223372036854775809,18446744073709551616] => [-9.223372036854776e18,1.8446744073709552e19]
            [1.50,15.0,1e2,1E+2,-0,-0.0,0e999,6.4,-0.1] => [1.5,15.0,100.0,100.0,-0.0,-0.0,0.0,6.4,-0.1]
            [1e15,1e16,1.5e16,1e-5,1.2e-5,1e-6,1.25e-7] => [1000000000000000.0,1e16,1.5e16,0.00001,0.000012,1e-6,1.25e-7]
            [5e-324,1e-400,-0.001e-400,1.7976931348623157e308] => [5e-324,0.0,-0.0,1.7976931348623157e308]
            [0.30000000000000004,1152921504606846976.0] => [0.30000000000000004,1.152921504606847e18]
            """#
        ) { try parse($0).text }
    }

    @Test func malformedTextIsRefused() {
        expectTable(
            #"""
             => invalid JSON at offset 0: expected a value
            [1,] => … 3: expected a value
            [1 2] => … 3: expected ',' or ']'
            {"a":1,} => … 7: expected a name in double quotes
            {"a" 1} => … 5: expected ':'
            01 => … 1: unexpected text after the value
            1. => … expected a digit
            1e+ => … expected a digit
            +1 => … expected a value
            nul => … expected a value
            NaN => … expected a value
            [0.1e310] => … 1: number out of range
            "a => … unterminated string
            "\x" => … invalid escape
            "\u12g4" => … expected a hexadecimal digit
            "\ud800\u0041" => … unpaired surrogate
            "\udc00" => … unpaired surrogate
            \#(nested(128)) => [[…]]
            \#(nested(129)) => exceeded the limit of 128 nesting levels in a JSON document
            0.\#(String(repeating: "1", count: 5000)) => exceeded the limit of 4096 bytes in a JSON number
            """#
        ) { try parse($0).text }
        expectTable(
            """
            0A => … control character in a string
            C0 80 => … invalid UTF-8 in a string
            E0 9F BF => … invalid UTF-8 in a string
            ED A0 80 => … invalid UTF-8 in a string
            F4 90 80 80 => … invalid UTF-8 in a string
            E2 82 => … invalid UTF-8 in a string
            F4 8F BF BF => "\u{10FFFF}"
            """
        ) { try bytes(hex: "22 \($0) 22").withView { try JSONDocument(text: $0, JSONContext(seed: 1)).text } }
    }

    @Test func namesRepeatInALargeObject() throws {
        let document: JSONDocument = try parse("{" + list(4000) { "\"key\($0 % 3990)\":\($0)" } + "}")
        document._checkInvariants()
        expectEqual(document.text, "{" + list(3990) { "\"key\($0)\":\($0 < 10 ? $0 + 3990 : $0)" } + "}")
    }

    @Test func repliesAreIndented() throws {
        let document: JSONDocument = try parse(#"{"a":[1,[]],"b":{}}"#)
        let style: JSONTextStyle = JSONTextStyle(indent: Array("->".utf8), newline: Array("|".utf8), space: Array("_".utf8))
        expectEqual(try written(.value(document.root), style: style), #"{|->"a":_[|->->1,|->->[]|->],|->"b":_{}|}"#)
        let found: [JSONNode] = try document.select(parsePath("$.b"), JSONContext(seed: 1))
        let reply: JSONTextWriter.Item = .object([(Array(#"$["b"]"#.utf8), .array(found)), ([0x78], .array([]))])
        expectEqual(try written(reply, style: style), #"{|->"$[\"b\"]":_[|->->{}|->],|->"x":_[]|}"#)
        let refused: String = outcome { try written(reply, style: style, limited { $0.outputBytesMax = 30 }) }
        expectEqual(refused, "exceeded the limit of 30 bytes of JSON text in a reply")
        let buffer: ByteBuffer = ByteBuffer()
        let mixed: JSONDocument = try parse(#"{"a":[1,2.5,null,true,"x"]}"#)
        mixed.root.writeRESP(to: ReplyWriter(buffer))
        expectEqual(rendered(buffer.view.array), "[+{ a [+[ :1 2.5 nil +true x]]")
    }

    @Test func cborIsRead() {
        expectTable(
            """
            A2 61 62 83 01 20 F6 61 61 F5 => {"b":[1,-1,null],"a":true}
            BF 7F 61 61 61 62 FF 9F F4 FF FF => {"ab":[false]}
            82 1B FF FF FF FF FF FF FF FF 3B 7F FF FF FF FF FF FF FF => [18446744073709551615,-9223372036854775808]
            3B FF FF FF FF FF FF FF FF => -1.8446744073709552e19
            84 F9 3E 00 F9 00 01 FA C0 20 00 00 FB 3F B9 99 99 99 99 99 9A => [1.5,5.960464477539063e-8,-2.5,0.1]
            D8 40 42 01 FF => [1,255]
            D8 48 42 01 FF => [1,-1]
            D8 41 42 01 02 => [258]
            D8 4D 44 01 02 FE FF => [513,-2]
            D8 4F 48 00 00 00 00 00 00 00 80 => [-9223372036854775808]
            D8 54 44 00 3C FF 7B => [1.0,65504.0]
            D8 55 44 00 00 C0 3F => [1.5]
            D8 56 48 00 00 00 00 00 00 04 C0 => [-2.5]
            DA 00 01 00 00 42 C0 3F => [1.5]
            D8 55 43 00 00 00 => … malformed typed array
            D8 57 40 => … unknown tag 87
            F9 7C 00 => … a number is not finite
            A1 01 01 => … a name is not a string
            41 00 => … an item that JSON can't express
            BF 61 61 FF => … an item that JSON can't express
            61 FF => … invalid UTF-8 in a string
            9B FF FF FF FF FF FF FF FF => invalid CBOR at offset 9: unexpected end
            01 01 => … unexpected bytes after the value
            \(String(repeating: "81 ", count: 200)) => … 128 nesting levels …
            """
        ) { try bytes(hex: $0).withView { try JSONDocument(cbor: $0, JSONContext(seed: 1)).text } }
    }

    /// These bytes are stored, so they must never change.
    @Test func theEncodingIsFixed() throws {
        let document: JSONDocument = try parse(#"{"a":[null,false,true,5,-200,9.99,-0.0,1e300,18446744073709551615,""]}"#)
        let expected: String =
            "22 26 81 61 21 22 00 01 02 45 09 38 FF 12 CE 0F 05 00 00 00 80 04 9C 75 00 88 3C E4 37 7E 03 FF FF FF FF FF FF FF FF 80"
        expectEqual(document.encoding, bytes(hex: expected))
        expectEqual(try JSONDocument(loading: bytes(hex: expected), sliceBytes: 1).text, document.text)
        expectEqual(document.compactEncoding.map { JSONDocument(compactEncoding: $0).text }, document.text)
        expectEqual(JSONDocument().text, "null")
    }

    @Test func malformedEncodingsAreRefused() {
        expectTable(
            """
             => … unexpected end
            21 02 41 => … unexpected end
            41 41 => … unexpected bytes after the value
            30 01 02 03 04 05 06 07 08 => … unknown tag
            21 01 09 00 01 => … a value is larger than its container
            20 FF FF FF FF 7F => … a value is larger than its container
            20 FF FF FF FF FF => … a varint is too long
            22 02 41 41 => … a name is not a string
            22 02 81 61 => … a name has no value
            22 04 80 41 80 42 => … a name is repeated
            81 C3 => … invalid UTF-8 in a string
            05 00 00 80 7F => … a number is not finite
            08 01 => … a value is not in its shortest form
            """
        ) { try JSONDocument(loading: bytes(hex: $0), sliceBytes: 2).text }
    }

    @Test func numberArraysAreRounded() {
        expectTable(
            """
            FP16 {"a":[1,0.1,2049,2051,65519,1e-8],"b":[0.1,null]} => {"a":[1.0,0.0999755859375,2048.0,2052.0,65504.0,0.0],"b":[0.1,null]}
            FP16 [65520] => value out of range for FP16
            BF16 [[-3.14159],"x",0.1] => [[-3.140625],"x",0.1]
            FP32 [0.1,16777217] => [0.10000000149011612,16777216.0]
            FP32 [1e300] => value out of range for FP32
            FP64 [0.1,1] => [0.1,1.0]
            """
        ) { row in
            let format: JSONFloatFormat = JSONFloatFormat(rawValue: String(row.prefix(4))) ?? .double
            return try parse(String(row.dropFirst(5))).roundingNumberArrays(to: format, shortens: false, JSONContext(seed: 1))
                .text
        }
    }

    @Test func roundedNumbersAreShortened() {
        expectTable(
            """
            FP16 [0.1,-0.123456789,0.15625,1000.7,2049,65519,6e-8,-1e-9] => [0.1,-0.1235,0.1563,1000.5,2048.0,65504.0,6e-8,-0.0]
            BF16 [-3.14159,1234.5,5.42e-30] => [-3.14,1232.0,5.42e-30]
            FP32 [0.123456789012,123456789,3.4028235e38,1e-45,1e30] => [0.12345679,123456790.0,3.4028235e38,1e-45,1e30]
            FP64 [0.123456789012,1] => [0.123456789012,1.0]
            """
        ) { row in
            let format: JSONFloatFormat = JSONFloatFormat(rawValue: String(row.prefix(4))) ?? .double
            return try parse(String(row.dropFirst(5))).roundingNumberArrays(to: format, shortens: true, JSONContext(seed: 1)).text
        }
    }

    @Test(arguments: [JSONFloatFormat.half, .brain, .single]) func shorteningLosesNoBit(format: JSONFloatFormat) throws {
        for step in stride(from: UInt64(0), to: 1 << 16, by: 7) {
            let value = format.value(bits: format == .single ? step * 65_521 : step)
            if value.isFinite { try #require(format.rounded(format.shortened(value)).bitPattern == value.bitPattern) }
        }
    }

    @Test func equalityIgnoresTheOrderOfMembers() {
        expectTable(
            """
            {"a":1,"b":{"c":[2],"d":null}} {"b":{"d":null,"c":[2.0]},"a":1} => true
            {\(list(300) { "\"k\($0)\":\($0)" })} {\(list(300) { "\"k\(299 - $0)\":\(299 - $0)" })} => true
            {"a":1} {"b":1} => false
            {"a":1} {"a":1,"b":1} => false
            [1,2] [2,1] => false
            [] {} => false
            true false => false
            9007199254740993 9007199254740992.0 => false
            18446744073709551615 18446744073709551616 => false
            0 -0.0 => true
            """
        ) { row in
            let documents: [JSONDocument] = try row.split(separator: " ").map { try parse(String($0)) }
            return try withExtendedLifetime(documents) {
                String(try documents[0].root.equals(documents[1].root, JSONContext(seed: 1)))
            }
        }
    }
}
