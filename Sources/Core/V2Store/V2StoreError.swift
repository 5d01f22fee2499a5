/// The reason why the v2 store rejects a command. It is the same on every member that applies the command.
package enum V2StoreError: Error, Equatable, Sendable {
    /// The first path component that does not exist.
    case keyNotFound(TreePath)
    /// The expected and actual values of each failed condition. A condition that held or was not given is nil.
    case compareFailed(value: Mismatch<[UInt8]>?, index: Mismatch<UInt64>?)
    /// The path is nil when etcd sends no cause, which happens for compareAndDelete of the root.
    case notAFile(TreePath?)
    /// The ancestor that is a file.
    case notADirectory(TreePath)
    case keyAlreadyExists(TreePath)
    case rootIsReadOnly
    case directoryNotEmpty(TreePath)

    package struct Mismatch<Value: Equatable & Sendable>: Equatable, Sendable {
        package let given: Value
        package let actual: Value

        package init(given: Value, actual: Value) {
            self.given = given
            self.actual = actual
        }
    }
}
