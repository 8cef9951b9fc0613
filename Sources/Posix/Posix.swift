// Posix: the operating system, for kvd and kvctl.
//
// Owns the disk (data directory, log writes, the threads for what is slow), addresses, listening and blocking sockets, TLS sessions, the
// clocks, entropy, signals and resource limits. The event loop that uses them is the module `Server`.
//
// It never decides anything about the protocol, consensus or data. Where the kernel refuses, it says so in one line and
// in words that tell the operator what to do; a disk that failed once is the end of the process (docs/design.md, 4.3).
//
// Threads: one loop thread runs `Server`, `Node` and, on fast disks, the log write at the end of each turn. `WorkerThread`s
// do the rest: one carries out ordered disk steps that block, one makes and reads files, one resolves names. They exchange
// bounded mailboxes and an eventfd.
//
// Start with `DiskQueue` (the order of disk work) and `DataDirectory` (what lies where).
