import Foundation

/// A file or folder of the repository, by its path from the root.
func repositoryURL(_ path: String) -> URL { URL(filePath: #filePath).appending(path: "../../../\(path)").standardized }
