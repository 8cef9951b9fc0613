// Transfer: the kvctl operations that process every key.
//
// It imports and exports RDB files over a connection, and compares two states. The RDB format itself is in `Database`. It never
// parses a command line.
//
// `LiveImport/` follows a running Redis. `Documents/` compares JSON documents, and finds the numbers that a transfer changes.
// `Indexes/` reads and copies the definitions of search indexes.
//
// Start with `ImportCommand` and `ExportCommand`. `KeyspaceDifference` is independent of them.
// `MirrorCommand` copies changed keys, to a running Redis or from one that allows no replicas.

import Client

/// The parameters of an import or export.
package struct TransferRequest {
    let path: String
    /// The database to transfer. Nil selects all databases and the function libraries.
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
