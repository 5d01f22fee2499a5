/// The file `member/forced`, which records that `--force-new-cluster` has acted. A flag that is left in a unit file would
/// otherwise remove the members that were added since, at every start.
package enum ForceMarker {
    package static func path(in directory: DataDirectory) -> String { directory.member + "/forced" }

    package static func exists(in directory: DataDirectory) -> Bool { FileOperations.exists(path(in: directory)) }

    /// Creates the marker durably. Members must not be added before.
    package static func create(in directory: DataDirectory) throws(StorageError) {
        if !exists(in: directory) { try FileOperations.replace(path(in: directory), with: "") }
    }

    /// Marks a copy that keeps the member's identity, if its source is marked.
    package static func carryOver(from source: DataDirectory, to copy: DataDirectory) throws(StorageError) {
        if exists(in: source) { try create(in: copy) }
    }

    /// Lets the flag act again.
    package static func remove(in directory: DataDirectory) throws(StorageError) {
        guard exists(in: directory) else { return }
        try FileOperations.remove(path(in: directory))
        try FileOperations.synchronize(directory.member)
    }
}
