import Glibc

// Harness: process-level support for the test programs. It provides worker processes (`WorkerPool`), ports that no other test run
// uses (`ReservedPort`), and unbuffered output that survives a failed assertion.
//
// It does not depend on any other Coracle module.

/// Writes to standard output without buffering, because the process may crash next.
package func tell(_ text: String) { write(text, to: STDOUT_FILENO) }

/// Writes to standard error.
package func complain(_ text: String) { write(text, to: STDERR_FILENO) }

private func write(_ text: String, to descriptor: Int32) {
    var text = text
    text.withUTF8 { bytes in
        var done = 0
        while done < bytes.count {
            let count = Glibc.write(descriptor, bytes.baseAddress.map { $0 + done }, bytes.count - done)
            if count > 0 { done += count } else if count == 0 || errno != EINTR { return }
        }
    }
}
