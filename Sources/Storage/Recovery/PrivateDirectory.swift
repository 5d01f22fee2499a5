import StorageFiles

/// A temporary directory for intermediate files, accessible only to its owner.
enum PrivateDirectory {
    /// Creates a uniquely named directory next to `path`, and removes it when `body` returns.
    static func with<Value>(nextTo path: String, _ body: (String) throws(RecoveryError) -> Value) throws(RecoveryError) -> Value {
        let directory = try mappingStorageErrors { () throws(StorageError) in
            try ScratchDirectory(prefix: DataDirectory(path: path).path)
        }
        defer { withExtendedLifetime(directory) {} }
        return try body(directory.path)
    }
}
