// Posix: the operating system interface of kvd and kvctl.
//
// Owns the disk (the data directory, log writes, threads for slow operations), addresses, listening and blocking sockets, TLS
// sessions, clocks, entropy, signals and resource limits. The event loop that uses them is in the module `Server`.
//
// It makes no decisions about the protocol, consensus or data. Each error is one line that tells the operator what to do. A disk
// failure ends the process (docs/design.md, 4.3).
//
// Threads: the event loop's thread runs `Server`, `Node` and inline log writes. `WorkerThread`s do the rest: one executes ordered
// disk operations that block, one creates and reads files, and one resolves host names. They communicate through bounded
// mailboxes and eventfds.
//
// Start with `DiskQueue` (the order of disk operations) and `DataDirectory` (the files).
