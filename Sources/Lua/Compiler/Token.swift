/// A lexical token of Lua source code.
enum Token: UInt8 {
    // The reserved words, in the order of `Token.words`.
    case and, `break`, `do`, `else`, elseif, end, `false`, `for`, function, `if`, `in`, local, `nil`, not, or, `repeat`, `return`
    case then, `true`, until, `while`
    // Multi-character operators.
    case concat, dots, equal, greaterEqual, lessEqual, notEqual
    // Tokens with a value.
    case number, name, string
    case endOfSource
    // Single-character operators and punctuation.
    case plus, minus, times, divide, modulo, power, length, less, greater, assign
    case openParenthesis, closeParenthesis, openBrace, closeBrace, openBracket, closeBracket
    case semicolon, colon, comma, dot
    /// Any other character.
    case other

    static let words: [StaticString] = [
        "and", "break", "do", "else", "elseif", "end", "false", "for", "function", "if", "in", "local", "nil", "not", "or",
        "repeat",
        "return", "then", "true", "until", "while", "..", "...", "==", ">=", "<=", "~=", "<number>", "<name>", "<string>",
        "<eof>",
        "+", "-", "*", "/", "%", "^", "#", "<", ">", "=", "(", ")", "{", "}", "[", "]", ";", ":", ",", ".",
    ]

    /// The token's text in error messages.
    var text: String { self == .other ? "?" : Token.words[Int(rawValue)].description }

    /// The reserved word whose bytes are `packed` (little-endian); nil for any other name.
    static func word(_ packed: UInt64) -> Token? {
        switch packed {
        case 0x64_6E61: .and
        case 0x6B_6165_7262: .break
        case 0x6F64: .do
        case 0x6573_6C65: .else
        case 0x6669_6573_6C65: .elseif
        case 0x64_6E65: .end
        case 0x65_736C_6166: .false
        case 0x72_6F66: .for
        case 0x6E6F_6974_636E_7566: .function
        case 0x6669: .if
        case 0x6E69: .in
        case 0x6C_6163_6F6C: .local
        case 0x6C_696E: .nil
        case 0x74_6F6E: .not
        case 0x726F: .or
        case 0x7461_6570_6572: .repeat
        case 0x6E72_7574_6572: .return
        case 0x6E65_6874: .then
        case 0x6575_7274: .true
        case 0x6C_6974_6E75: .until
        case 0x65_6C69_6877: .while
        default: nil
        }
    }
}

/// A compile error, with its complete message including the position.
struct SyntaxError: Error {
    let message: [UInt8]
    /// The resource limit that the compiler exceeded, if any.
    var limit: Failure.Limit?
}
