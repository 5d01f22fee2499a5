/// An unusable certificate file. The description is one sentence with the file and, where relevant, the subject and the
/// date.
package struct TLSError: Error, Equatable, CustomStringConvertible {
    package let description: String

    package init(_ description: String) { self.description = description }
}
