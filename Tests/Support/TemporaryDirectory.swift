import Foundation
import Testing

/// An error of the test harness.
enum TestError: Error { case timedOut(String), system(Int32) }

/// A directory that is removed on deinit.
final class TemporaryDirectory {
    let path: String
    init() throws {
        var template = Array("\(FileManager.default.temporaryDirectory.path)/coracle-test-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else { throw TestError.system(errno) }
        path = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
    }
    deinit { try? FileManager.default.removeItem(atPath: path) }
    func put(_ name: String, _ content: Data = Data()) {
        #expect(FileManager.default.createFile(atPath: "\(path)/\(name)", contents: content))
    }
    func files() -> [String] { ((try? FileManager.default.contentsOfDirectory(atPath: path)) ?? []).sorted() }
    func bytes(_ name: String) -> [UInt8] { FileManager.default.contents(atPath: "\(path)/\(name)").map { [UInt8]($0) } ?? [] }
}
