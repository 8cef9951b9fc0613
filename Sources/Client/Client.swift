// Client: kvctl's access to servers, files and the terminal.
//
// It contains connections with TLS and login, the load generator (`Load/`), memory-mapped and atomically written files, progress
// bars, and the formatting of reports, replies, numbers and log records (`Text/`). It knows nothing about kvctl's commands.
//
// Start with `Connection` and `Console`.
