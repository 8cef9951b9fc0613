import Testing

import Client

@testable import TestSupport

@Suite struct ReportTests {
    @Test func fieldsKeepTheirOrderAndTypes() {
        let absent: Int? = nil
        var fields: Fields = ["z": UInt64.max, "text": "7", "absent": absent, "flag": true, "address": Address(port: 1)]
        fields += ["list": [["a": 1.5] as Fields], "counts": Fields([("a\"\u{1}", 2)])]
        expectEqual(
            fields.line,
            #"{"z":18446744073709551615,"text":"7","absent":null,"flag":true,"address":"127.0.0.1:1","#
                + #""list":[{"a":1.5}],"counts":{"a\"\u0001":2}}"# + "\n")
    }

    @Test func decimalsAreAlwaysValidJSON() {
        expectEqual(
            [decimal(2, 3), decimal(nil, 3), decimal(.nan, 3), decimal(.infinity, 3)].json.text, "[2.000,null,null,null]")
    }

    @Test func aColumnIsBothAFieldAndACell() {
        let row: Fields = [
            "name": Column("NAME", "a"), "hidden": 1, "bytes": Column("DATA", bytes: 2048), nil: Column("SHARE", "5 %"),
            "lag": Column("LAG", nil), "leader": Column("LEADER", nil, absent: "none"), "linked": Column("CONNECTED", false),
        ]
        expectEqual(row.json.text, #"{"name":"a","hidden":1,"bytes":2048,"lag":null,"leader":null,"linked":false}"#)
        expectEqual(
            row.columns.map { "\($0.heading)=\($0.text)" },
            ["NAME=a", "DATA=2.0 KiB", "SHARE=5 %", "LAG=-", "LEADER=none", "CONNECTED=no"])
    }
}
