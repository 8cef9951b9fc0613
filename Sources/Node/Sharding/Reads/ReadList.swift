import Base

/// Several reads that travel to a shard as one (`GuestReadOptions.list`). The request is:
///
///     `ReadMark` | for each read: UInt8 whether it has been executed before | `StoredArguments`
///
/// The reply is an error, or:
///
///     UInt8 `tag` | a new `ReadMark` | for each read: UInt8 whether its keys have changed since the old mark | UInt32 length | its reply
///
/// The list ends before the first read that the shard can't serve.
enum ReadList {
    /// No error begins with it.
    static let tag: UInt8 = 1
}
