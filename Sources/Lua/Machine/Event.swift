/// An operation that can invoke a metamethod.
enum Event: UInt8, CaseIterable {
    // The first sixteen are looked up often, so a metatable caches which of them it lacks.
    case index, newIndex, equal, length, call, less, lessEqual, concat
    case add, subtract, multiply, divide, modulo, power, negate, mode
    case tostring, metatable

    var name: StaticString {
        switch self {
        case .index: "__index"
        case .newIndex: "__newindex"
        case .equal: "__eq"
        case .length: "__len"
        case .call: "__call"
        case .less: "__lt"
        case .lessEqual: "__le"
        case .concat: "__concat"
        case .add: "__add"
        case .subtract: "__sub"
        case .multiply: "__mul"
        case .divide: "__div"
        case .modulo: "__mod"
        case .power: "__pow"
        case .negate: "__unm"
        case .mode: "__mode"
        case .tostring: "__tostring"
        case .metatable: "__metatable"
        }
    }
}
