import Base

/// The options EX, PX, EXAT and PXAT, which give the unit of the argument after them.
enum ExpiryUnit {
    case seconds, milliseconds, unixSeconds, unixMilliseconds

    init?(_ word: ByteView) {
        if word.equalsIgnoringCase("ex") {
            self = .seconds
        } else if word.equalsIgnoringCase("px") {
            self = .milliseconds
        } else if word.equalsIgnoringCase("exat") {
            self = .unixSeconds
        } else if word.equalsIgnoringCase("pxat") {
            self = .unixMilliseconds
        } else {
            return nil
        }
    }

    var isRelative: Bool { self == .seconds || self == .milliseconds }
    var isSeconds: Bool { self == .seconds || self == .unixSeconds }
}
