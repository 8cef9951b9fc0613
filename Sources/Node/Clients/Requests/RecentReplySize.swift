/// The size of the largest recent reply. It decays with each smaller one, and is 0 while all are small.
struct RecentReplySize {
    private static let largeBytes: Int = 16 << 10

    private(set) var bytes: Int = 0

    @inline(__always)
    mutating func note(_ replyBytes: Int) {
        if replyBytes < RecentReplySize.largeBytes && bytes == 0 { return }
        bytes = max(replyBytes, bytes - bytes / 8)
        if bytes < RecentReplySize.largeBytes { bytes = 0 }
    }
}
