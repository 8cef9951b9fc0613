// Transfer: what kvctl does key by key.
//
// Owns the import and export of RDB files over a connection, and the comparison of two states. The format itself is `Database`'s.
// It never reads a command line.
//
// Start with `ImportCommand` and `ExportCommand`; `KeyspaceDifference` stands by itself.

import Client

/// What an import or an export is asked for.
package struct TransferRequest {
    let path: String
    /// Nil for all, and the functions.
    let database: Int?
    let replaces: Bool
    let isJSON: Bool
    let connect: () throws(Failure) -> Connection

    package init(
        path: String, database: Int?, replaces: Bool, isJSON: Bool, connect: @escaping () throws(Failure) -> Connection
    ) {
        (self.path, self.database, self.replaces, self.isJSON) = (path, database, replaces, isJSON)
        self.connect = connect
    }
}
