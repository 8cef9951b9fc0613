// Client: kvctl's ways to servers, files and the terminal.
//
// Owns connections with their TLS and logins, the load generator (`Load/`), files that are mapped or appear whole, progress, and the texts of
// replies, numbers and log records (`Text/`). It never knows what a command of kvctl means.
//
// Start with `Connection` and `Console`.
