/// An error that ends a command, with its stderr text and exit status.
package struct CommandError: Error, Equatable {
    package static let badArguments: Int32 = 1
    package static let badConnection: Int32 = 2
    static let noSuchCommand: Int32 = 3
    static let serverError: Int32 = 4
    static let clusterNotHealthy: Int32 = 5
    /// The exit statuses of API 3 that differ from those of API 2.
    package static let badFeature: Int32 = 4
    static let invalidInput: Int32 = 3
    static let interrupted: Int32 = 5
    package static let badUsage: Int32 = 128

    package let text: String
    package let status: Int32

    /// Prints the text followed by a newline.
    package init(lines: String, status: Int32 = badArguments) {
        text = lines + "\n"
        self.status = status
    }

    /// Prints the text without adding a newline.
    package init(text: String, status: Int32) {
        self.text = text
        self.status = status
    }

    /// The format of the v2 key commands: `Error:` and two spaces.
    init(error: String) { self.init(lines: "Error:  \(error)") }

    /// The same format for a failed request, followed by the list of attempts if every endpoint was tried.
    init(_ failure: any Error, status: Int32 = serverError) {
        self.init(
            text: "Error:  \(failure)\n" + ((failure as? ClusterError)?.detail.map { $0 + "\n" } ?? ""), status: status)
    }

    /// The v3 format: `Error:` and one space.
    package init(v3 text: String, status: Int32 = 1) { self.init(lines: "Error: \(text)", status: status) }

    package init(usage text: String) { self.init(v3: text, status: Self.badUsage) }
}
