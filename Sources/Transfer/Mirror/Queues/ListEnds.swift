import Base
import RESP

/// Patches a list. It reads a window of elements at each end of both sides, and looks for a shift under which both pairs of windows
/// agree at their inner edges. The target keeps the elements between those edges, and gets the others from the source.
///
/// Equal elements can suggest a wrong shift. Then the check finds differences, as it does after an edit in the middle.
package final class ListEnds: QueueEnds {
    /// The replies of one side.
    private struct Sample {
        let count: Int
        let head: [Reply]
        let tail: [Reply]
        let page: [Reply]

        var tailStart: Int { count - tail.count }

        init(_ replies: [Reply]) {
            (head, tail) = (replies[1].elements ?? [], replies[2].elements ?? [])
            page = replies.dropFirst(3).first?.elements ?? []
            count = max(head.count, tail.count, Int(min(replies[0].wholeNumber ?? 0, 1 << 40)))
        }
    }

    /// The source's elements in `kept` are at `shift` higher indexes in the target.
    private struct Alignment {
        let shift: Int
        let kept: Range<Int>
    }

    private static let windowBytesMax: Int = 32 << 20
    /// If more elements of a page differ, they have probably moved.
    private static let replacementsMax: Int = 64

    private let key: [UInt8]
    package private(set) var bytes: Int
    private var elementBytes: Int = QueuePatch.pageBytes
    /// The number of elements to read at each end. It follows the size of the changes.
    private var window: Int = 4
    /// The target's indexes that the check has yet to compare.
    private var unchecked: Range<Int>?
    /// Those of this step.
    private var page: Range<Int>?

    package init(_ key: [UInt8], bytes: Int) { (self.key, self.bytes) = (key, bytes) }

    package var isChecking: Bool { unchecked != nil }
    package func beginCheck() { unchecked = 0..<Int.max / 2 }

    package func targetReads(checksPage: Bool) -> [Words] {
        let count: Int = max(window, QueuePatch.pageBytes / elementBytes)
        page = checksPage ? unchecked.map { $0.lowerBound..<$0.lowerBound + count } : nil
        return reads(page)
    }

    /// The shift is not known yet, but it is smaller than the window.
    package func sourceReads(target: [Reply]) -> [Words] {
        reads(page.map { max(0, $0.lowerBound - window)..<$0.upperBound + window })
    }

    private func reads(_ page: Range<Int>?) -> [Words] {
        [Words("LLEN", key), Words("LRANGE", key, "0", "\(window - 1)"), Words("LRANGE", key, "-\(window)", "-1")]
            + (page.map { [Words("LRANGE", key, "\($0.lowerBound)", "\($0.upperBound - 1)")] } ?? [])
    }

    package func patch(target: [Reply], source: [Reply]) -> QueuePatch {
        let (source, target): (Sample, Sample) = (Sample(source), Sample(target))
        elementBytes = QueuePatch.elementBytes(of: source.head + source.tail)
        bytes = source.count * elementBytes
        let run: Int = QueuePatch.sampleCount(elementBytes: elementBytes)
        // Beyond a quarter at each end, DUMP is cheaper.
        let windowMax: Int = max(2 * run, min(ListEnds.windowBytesMax / elementBytes, max(source.count, target.count) / 4))
        guard window >= 2 * run, let alignment = align(source, target, run: run) else {
            let growth: Int = abs(source.count - target.count)
            if window >= windowMax || growth > windowMax { return .none(.needsCopy) }
            window = min(windowMax, max(4 * window, 2 * (growth + run)))
            return .none(.behind)
        }
        guard let replacements = replacements(source, target, alignment) else { return .none(.needsCopy) }
        let (shift, kept): (Int, Range<Int>) = (alignment.shift, alignment.kept)
        var commands: [Words] = []
        if kept.count < target.count {
            commands.append(Words("LTRIM", key, "\(kept.lowerBound + shift)", "\(kept.upperBound + shift - 1)"))
        }
        commands += QueuePatch.commands(Words("LPUSH", key), source.head[..<kept.lowerBound].reversed().map(\.content))
        commands += QueuePatch.commands(Words("RPUSH", key), source.tail[(kept.upperBound - source.tailStart)...].map(\.content))
        commands += replacements
        if let old = unchecked {
            let start: Int = max((page?.upperBound ?? old.lowerBound) - shift, kept.lowerBound)
            let end: Int = min(old.upperBound - shift, kept.upperBound)
            unchecked = start < end ? start..<end : nil
        }
        window = min(windowMax, max(window / 2, 2 * (max(source.count, target.count) - kept.count + run)))
        if commands.isEmpty { return .none(.current) }
        // The target's key may have expired since it was read.
        let length: Reply = .integer(Int64(source.count))
        return QueuePatch(commands: commands + [Words("LLEN", key)]) { $0 == length ? .current : .needsCopy }
    }

    /// The smallest shift with `run` equal elements at both inner edges.
    private func align(_ source: Sample, _ target: Sample, run: Int) -> Alignment? {
        for attempt in 0...2 * (window - run) {
            let shift: Int = attempt % 2 == 0 ? -attempt / 2 : attempt / 2 + 1
            func headsAgree(_ index: Int) -> Bool { index >= max(0, -shift) && source.head[index] == target.head[index + shift] }
            func tailsAgree(_ index: Int) -> Bool {
                index < min(source.count, target.count - shift)
                    && source.tail[index - source.tailStart] == target.tail[index + shift - target.tailStart]
            }
            var start: Int = min(source.head.count, target.head.count - shift)
            var end: Int = max(source.tailStart, target.tailStart - shift)
            guard (start - run..<start).allSatisfy(headsAgree), (end..<end + run).allSatisfy(tailsAgree) else { continue }
            while headsAgree(start - 1) { start -= 1 }
            while tailsAgree(end) { end += 1 }
            if start < end { return Alignment(shift: shift, kept: start..<end) }
        }
        return nil
    }

    /// The LSETs that make the page equal after the ends are patched; nil if there are too many.
    private func replacements(_ source: Sample, _ target: Sample, _ alignment: Alignment) -> [Words]? {
        guard let page else { return [] }
        let sourceStart: Int = max(0, page.lowerBound - window)
        var commands: [Words] = []
        for (index, element) in zip((page.lowerBound - alignment.shift)..., target.page) where alignment.kept.contains(index) {
            guard source.page.indices.contains(index - sourceStart) else { return nil }
            let wanted: Reply = source.page[index - sourceStart]
            if wanted != element { commands.append(Words("LSET", key, "\(index)") + [wanted.content]) }
        }
        return commands.count <= ListEnds.replacementsMax ? commands : nil
    }
}
