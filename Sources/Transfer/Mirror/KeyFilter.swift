import Base
import Database

/// The patterns of `--exclude`. A mirror neither reads, writes nor deletes a matching key, on either side.
struct KeyFilter {
    private let patterns: [[UInt8]]

    init(excluding patterns: [String]) { self.patterns = patterns.map { Array($0.utf8) } }

    func excludes(_ name: [UInt8]) -> Bool {
        patterns.contains { (pattern: [UInt8]) in pattern.withView { pattern in name.withView { globMatch(pattern, $0) } } }
    }
}
