/// Parses a size such as "1k" (1000 bytes), "1kb" (1024), "5mb" or "1gb"; nil if the text is invalid.
package func parseMemorySize(_ text: String) -> Int64? {
    let text = text.lowercased()
    let units: [(String, Int64)] = [
        ("kb", 1 << 10), ("mb", 1 << 20), ("gb", 1 << 30), ("k", 1000), ("m", 1_000_000), ("g", 1_000_000_000), ("b", 1),
        ("", 1),
    ]
    for (suffix, factor) in units where text.hasSuffix(suffix) {
        guard let number = Int64(text.dropLast(suffix.count)), number >= 0 else { return nil }
        let (bytes, overflow) = number.multipliedReportingOverflow(by: factor)
        return overflow ? nil : bytes
    }
    return nil
}
