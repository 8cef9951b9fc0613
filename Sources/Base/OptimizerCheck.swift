/// A parser of SET's options that Swift 6.3.1 miscompiles unless its code motion passes are off (docs/decisions/0003-code-motion.md).
/// The programs run it when they start, because other compilers don't get that flag. A simpler parser does not show the bug.
package struct OptimizerCheck {
    private enum Unit { case seconds, milliseconds, unixSeconds, unixMilliseconds }

    /// Like `Arguments`, it keeps its state behind a pointer.
    private final class Words {
        private let state: UnsafeMutablePointer<UnsafeBufferPointer<ByteView>> = .allocate(capacity: 1)

        init(_ views: UnsafeBufferPointer<ByteView>) { state.initialize(to: views) }
        deinit { state.deallocate() }

        var count: Int { state.pointee.count }

        subscript(index: Int) -> ByteView {
            check(index >= 0 && index < count, "a word exists")
            return state.pointee[index]
        }
    }

    private var onlyIfAbsent: Bool = false
    private var onlyIfPresent: Bool = false
    private var returnsOld: Bool = false
    private var keeps: Bool = false
    private var persists: Bool = false
    private var unit: Unit?
    private var timeIndex: Int = 0

    package static let failure: String =
        "Error: this program was miscompiled and would execute commands wrongly. Build it with CORACLE_TUNED=1, or with Swift 6.3.1.\n"

    package static var passes: Bool {
        let cases: [([StaticString], Int)] = [
            (["NX"], 1), (["XX"], 2), (["GET"], 4), (["KEEPTTL"], 8), (["NX", "GET", "EX", "5"], 1 + 4 + 3 * 32), (["EX"], -1),
        ]
        return cases.allSatisfy { words, expected in
            words.map { ByteView($0) }.withUnsafeBufferPointer {
                summary(Words($0), isSet: true) == expected && summary(Words($0), isSet: false) == -1
            }
        }
    }

    @inline(never)
    private static func summary(_ words: Words, isSet: Bool) -> Int {
        guard let found = OptimizerCheck(words, isSet: isSet) else { return -1 }
        let flags: [Bool] = [found.persists, found.keeps, found.returnsOld, found.onlyIfPresent, found.onlyIfAbsent]
        return flags.reduce(found.timeIndex) { 2 * $0 + ($1 ? 1 : 0) }
    }

    private init?(_ words: Words, isSet: Bool) {
        var index: Int = 0
        while index < words.count {
            let word: ByteView = words[index]
            let hasNext: Bool = index + 1 < words.count
            if isSet, word.equalsIgnoringCase("nx"), !onlyIfPresent {
                onlyIfAbsent = true
            } else if isSet, word.equalsIgnoringCase("xx"), !onlyIfAbsent {
                onlyIfPresent = true
            } else if isSet, word.equalsIgnoringCase("get") {
                returnsOld = true
            } else if isSet, word.equalsIgnoringCase("keepttl"), unit == nil {
                keeps = true
            } else if !isSet, word.equalsIgnoringCase("persist"), unit == nil {
                persists = true
            } else if let found = OptimizerCheck.unit(word), hasNext, !keeps, !persists, unit == nil || unit == found {
                unit = found
                timeIndex = index + 1
                index += 1
            } else {
                return nil
            }
            index += 1
        }
    }

    private static func unit(_ word: ByteView) -> Unit? {
        if word.equalsIgnoringCase("ex") { return .seconds }
        if word.equalsIgnoringCase("px") { return .milliseconds }
        if word.equalsIgnoringCase("exat") { return .unixSeconds }
        if word.equalsIgnoringCase("pxat") { return .unixMilliseconds }
        return nil
    }
}
