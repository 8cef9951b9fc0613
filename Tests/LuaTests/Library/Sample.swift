import Base

@testable import Lua

/// An argument for a library function, which can be written as Lua source.
indirect enum Sample {
    case `nil`, null
    case boolean(Bool)
    case number(Double)
    case string([UInt8])
    case table([(key: Sample, value: Sample)])
    case builtin(String)

    static func text(_ text: String) -> Sample { .string(Array(text.utf8)) }

    static func array(_ values: [Sample]) -> Sample {
        .table(values.enumerated().map { (.number(Double($0.offset + 1)), $0.element) })
    }

    /// The value as an expression. Numbers are parsed from strings, because Lua 5.1 may turn a constant -0 into 0.
    var source: String {
        switch self {
        case .nil: "nil"
        case .null: "cjson.null"
        case .boolean(let value): "\(value)"
        case .number(let value):
            value.isNaN ? "(0/0)" : value == value.rounded() && abs(value) < 1e6 ? "(\(Int(value)))" : "N'\(value)'"
        case .string(let bytes): "'" + bytes.map { "\\" + String(1000 + Int($0)).dropFirst() }.joined() + "'"
        case .table(let entries): "{" + entries.map { "[\($0.key.source)]=\($0.value.source)" }.joined(separator: ",") + "}"
        case .builtin(let name): name
        }
    }

    /// The source of a call to a library function.
    static func call(_ function: String, _ arguments: [Sample]) -> String {
        "\(function)(\(arguments.map(\.source).joined(separator: ", ")))"
    }
}

extension LuaProgram {
    /// Prints values with all their bytes visible, and table entries sorted by their printed form.
    private static let prelude = """
        local N, F = tonumber, string.format
        local out = {}
        local function E(s) return (s:gsub('[^ -~]', function(c) return F('\\\\%d', c:byte()) end)) end
        local function S(v)
          local t = type(v)
          if t == 'number' then return v ~= v and 'nan' or F('%.17g', v) end
          if t == 'string' then return "'" .. E(v) .. "'" end
          if t ~= 'table' then return t == 'boolean' and tostring(v) or t end
          local all = {}
          for k, x in pairs(v) do all[#all + 1] = S(k) .. '=' .. S(x) end
          table.sort(all)
          return '{' .. table.concat(all, ' ') .. '}'
        end
        local function P(ok, ...)
          if not ok then out[#out + 1] = 'error: ' .. E(tostring((...))) return end
          local t = {}
          for i = 1, select('#', ...) do t[i] = S((select(i, ...))) end
          out[#out + 1] = '-> ' .. table.concat(t, ' ')
        end

        """

    /// A program that evaluates each expression and prints its result on one line.
    static func trying(_ expressions: [String], end: String = "print(table.concat(out, '\\n'))") -> String {
        prelude + expressions.map { "P(pcall(function() return \($0) end))\n" }.joined() + end
    }

    /// Returns the result of each expression.
    static func results(of expressions: [String], limits: Limits = Limits()) throws -> [String] {
        // Strips the source position, which is the same for all errors.
        try run(trying(expressions), name: "@test", limits: limits).map { line in
            line.hasPrefix("error: test:") ? "error: " + line.split(separator: " ", maxSplits: 2).dropFirst(2).joined() : line
        }
    }
}
