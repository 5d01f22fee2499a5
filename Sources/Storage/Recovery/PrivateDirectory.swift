import FoundationEssentials
import Glibc
import Storage

/// A temporary directory for intermediate files, accessible only to its owner.
enum PrivateDirectory {
    /// Creates a uniquely named directory next to `path`, and removes it when `body` returns.
    static func with<Value>(nextTo path: String, _ body: (String) throws(RecoveryError) -> Value) throws(RecoveryError) -> Value {
        var name = Array((DataDirectory(path: path).path + ".XXXXXX").utf8CString)
        guard
            let created = name.withUnsafeMutableBufferPointer({ $0.baseAddress.flatMap { mkdtemp($0) } }).map({
                String(cString: $0)
            })
        else {
            throw .inaccessible("cannot create a temporary directory next to \(path): \(FileOperations.errorText(errno))")
        }
        defer { try? FileManager.default.removeItem(atPath: created) }
        return try body(created)
    }
}
