// Compression: the Zstandard files (RFC 8878) of backups, written and read with the system's libzstd.
//
// A file is one frame that states its content's size and ends with its checksum, as `zstd FILE` writes it. The module does no I/O,
// and kvd does not link it.
//
// - `Compressor` produces a file's bytes.
// - `DecompressingSource` lets code that reads from a `RecoverySource` read such files like plain ones.

import Base
import CZstd

/// The reason if a result of libzstd is an error.
func errorText(of result: Int) -> String? { ZSTD_isError(result) == 0 ? nil : String(cString: ZSTD_getErrorName(result)) }

/// For calls that fail only after a bug, or without memory.
@discardableResult
func requireSuccess(_ result: Int) -> Int {
    check(ZSTD_isError(result) == 0, "libzstd succeeds, but it reported: \(errorText(of: result) ?? "")")
    return result
}
