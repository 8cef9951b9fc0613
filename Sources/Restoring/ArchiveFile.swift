import Base
import Storage

/// A file of a log archive, as its name describes it. A name never gets another content, so a copying tool can go by names.
package struct ArchiveFile: Equatable, Sendable {
    package enum Kind: String, Sendable {
        /// `FIRST.log`: an empty file that marks where the archive continues, or any file of release 0.5.0.
        case plain = ".log"
        /// `FIRST-LAST.tail`: a few new entries, which a sealed file will repeat.
        case tail = ".tail"
        /// `FIRST-LAST.log.zst`.
        case sealed = ".log.zst"
    }

    package let kind: Kind
    package let first: LogIndex
    /// Nil for a plain file.
    package let last: LogIndex?

    package init(first: LogIndex) {
        kind = .plain
        self.first = first
        last = nil
    }

    package init(_ entries: ClosedRange<LogIndex>, isSealed: Bool) {
        kind = isSealed ? .sealed : .tail
        first = entries.lowerBound
        last = entries.upperBound
    }

    /// Nil for a text that `name` does not produce.
    package init?(name text: String) {
        func index(_ digits: Substring) -> LogIndex? {
            UInt64(digits).flatMap { (1...ArchiveFormat.indexMax).contains($0) ? LogIndex($0) : nil }
        }
        guard let first = index(text.prefix(20)) else { return nil }
        if let last = index(text.dropFirst(21).prefix(20)), last >= first {
            self.init(first...last, isSealed: text.hasSuffix(Kind.sealed.rawValue))
        } else {
            self.init(first: first)
        }
        if name != text { return nil }
    }

    /// Names sort by index.
    package var name: String { Self.digits(first) + (last.map { "-" + Self.digits($0) } ?? "") + kind.rawValue }

    private static func digits(_ index: LogIndex) -> String {
        let digits: String = String(index.rawValue)
        return String(repeating: "0", count: 20 - digits.utf8.count) + digits
    }

    /// The files that a reader needs, in order: all but those whose entries another one repeats.
    package static func needed(among names: [String]) -> [ArchiveFile] {
        let files: [ArchiveFile] = names.compactMap { ArchiveFile(name: $0) }.ordered { one, other in
            if one.first != other.first { return one.first < other.first }
            return one.last == other.last ? one.kind == .sealed && other.kind != .sealed : one.last ?? .zero > other.last ?? .zero
        }
        var needed: [ArchiveFile] = []
        for file in files where file.last ?? file.first > needed.last?.last ?? .zero { needed.append(file) }
        return needed
    }

    /// Where the files begin that must stay for the entries after `index`. The last file always stays, because it marks where
    /// archiving resumes.
    package static func firstKept(of needed: [ArchiveFile], after index: LogIndex) -> LogIndex {
        needed.last { $0.first <= index.next }?.first ?? .zero
    }
}
