import Glibc

/// A uniquely named directory that only its owner can read. It is removed, with its contents, when the last reference ends.
package final class ScratchDirectory: Sendable {
    package let path: String

    /// - Parameter prefix: The start of the path; nil chooses one in `TMPDIR`.
    package init(prefix: String? = nil) throws(StorageError) {
        let temporary = getenv("TMPDIR").map { String(cString: $0) }.flatMap { $0.isEmpty ? nil : $0 } ?? "/tmp"
        let template = (prefix ?? temporary + "/etclite") + ".XXXXXX"
        var name = Array(template.utf8CString)
        let created = name.withUnsafeMutableBufferPointer { $0.baseAddress.flatMap { mkdtemp($0) }.map { String(cString: $0) } }
        guard let created else {
            let remedy = prefix == nil ? "; set TMPDIR to a writable directory" : ""
            throw .failed("cannot create the temporary directory \(template): \(FileOperations.errorText(errno))\(remedy)")
        }
        path = created
    }

    deinit { try? FileOperations.removeTree(path) }
}
