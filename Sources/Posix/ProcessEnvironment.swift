import Glibc

/// This process's environment variables, as `NAME=value`.
package func processEnvironment() -> [String] {
    var entries: [String] = []
    while let entry = Glibc.environ[entries.count] { entries.append(String(cString: entry)) }
    return entries
}
