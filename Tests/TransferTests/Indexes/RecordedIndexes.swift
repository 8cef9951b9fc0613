import Base
import RESP

@testable import Transfer

/// What RediSearch 2.10.5 has written and replied after these commands:
///
///     FT.CREATE h PREFIX 2 a: b: SCORE 0.5 STOPWORDS 2 Foo bar SCHEMA t AS title TEXT WEIGHT 2.5 NOSTEM INDEXEMPTY SORTABLE UNF
///         g TAG SEPARATOR ; CASESENSITIVE n NUMERIC SORTABLE NOINDEX p GEO
///         v VECTOR HNSW 10 TYPE FLOAT16 DIM 2 DISTANCE_METRIC COSINE M 8 EF_RUNTIME 33
///     FT.CREATE j ON JSON SCHEMA $.a AS a TAG INDEXMISSING $.w AS w VECTOR FLAT 6 TYPE FLOAT64 DIM 3 DISTANCE_METRIC IP
///     FT.CREATE o FILTER @a>1 LANGUAGE german NOFREQS TEMPORARY 1000 SCHEMA t TEXT PHONETIC dm:en s GEOSHAPE
///     FT.SYNUPDATE o g a b
///     FT.ALIASADD current h
enum RecordedIndexes {
    private static let hexadecimal = """
        f7817edfe29dd7b1d0170201020305026a0002800008c05302020502610002010504242e610002080242000281ffffffffffffffff0206050100
        0502770002010504242e7700021002000281ffffffffffffffff02180200020102030201020002440002440005054a534f4e0002010501000200
        02000200020004000000000000f03f02000281fffffffffffffc18020005026f000280000c07430202050274000200020102080281ffffffffff
        ffffff020004000000000000f03f050273000200022002000281ffffffffffffffff02010505484153480002010501000201050540613e310002
        000200020004000000000000f03f0209020205026200020105026700050261000201050267000280000f424002000502680002800008c05b0205
        05067469746c6500020105027400020102412302000200040000000000000440050267000200020802000281ffffffffffffffff020705013b05
        026e000200020202250201050270000200020402000281ffffffffffffffff050276000200021002000281ffffffffffffffff02040202020102
        00020302020202020002440002080240c802210505484153480002020503613a000503623a00020002000200020004000000000000e03f020002
        0205036261720503666f6f0281fffffffffffffc180201050863757272656e740000
        """

    /// The entries of FT.INFO that describe the definition.
    private static let infos = """
        ( index_options (  ) index_definition ( key_type HASH prefixes ( a: b: ) default_score 0.5 ) attributes ( ( identifier
        t attribute title type TEXT WEIGHT 2.5 SORTABLE UNF NOSTEM INDEXEMPTY ) ( identifier g attribute g type TAG SEPARATOR
        ; CASESENSITIVE ) ( identifier n attribute n type NUMERIC SORTABLE UNF NOINDEX ) ( identifier p attribute p type GEO )
        ( identifier v attribute v type VECTOR algorithm HNSW data_type FLOAT16 dim :2 distance_metric COSINE M :8
        ef_construction :200 ) ) stopwords_list ( bar foo ) )

        ( index_options (  ) index_definition ( key_type JSON prefixes ( '' ) default_score 1 ) attributes ( ( identifier $.a
        attribute a type TAG SEPARATOR '' INDEXMISSING ) ( identifier $.w attribute w type VECTOR algorithm FLAT data_type
        FLOAT64 dim :3 distance_metric IP ) ) )

        ( index_options ( NOFREQS ) index_definition ( key_type HASH prefixes ( '' ) filter @a>1 default_language german
        default_score 1 ) attributes ( ( identifier t attribute t type TEXT WEIGHT 1 ) ( identifier s attribute s type
        GEOSHAPE coord_system SPHERICAL ) ) )
        """

    /// The module's record in an RDB file.
    static var record: [UInt8] {
        let digits = hexadecimal.compactMap(\.hexDigitValue)
        return stride(from: 0, to: digits.count, by: 2).map { UInt8(digits[$0] << 4 | digits[$0 + 1]) }
    }

    static var fromFile: [IndexDescription] { record.withView(RDBIndexReader.indexes(in:)) ?? [] }

    static var fromInfo: [IndexDescription] {
        zip("hjo".utf8, reply("( \(infos) )").elements ?? []).map { IndexDescription(name: [$0], info: $1) }
    }

    /// Parentheses enclose an array, and a colon marks an integer.
    static func reply(_ text: String) -> Reply {
        var open: [[Reply]] = [[]]
        for word in text.split(whereSeparator: \.isWhitespace) {
            if word == "(" {
                open.append([])
                continue
            }
            let number = word.first == ":" ? Int64(word.dropFirst()) : nil
            let value: Reply =
                word == ")"
                ? .array(open.removeLast()) : number.map(Reply.integer) ?? .simple(word == "''" ? [] : Array(word.utf8))
            open[open.count - 1].append(value)
        }
        return open[0][0]
    }
}
