extension V3 {
    /// The release of etcd's tools whose version and columns are printed. Scripts select columns by position, and 3.6
    /// inserted some. 3.4 has other names in the JSON of a transaction.
    enum EtcdRelease: String, Sendable {
        case v34 = "3.4"
        case v35 = "3.5"
        case v36 = "3.6"
        case v37 = "3.7"

        static let standard = v35

        /// Accepts `3.6` and `3.6.4`.
        init?(version: String) { self.init(rawValue: version.split(separator: ".").prefix(2).joined(separator: ".")) }

        var version: String { self == .v35 ? "3.5.30" : rawValue + ".0" }
        var hasNewColumns: Bool { self != .v34 && self != .v35 }

        func versionText(of program: String) -> String { "\(program) version: \(version)\nAPI version: \(rawValue)\n" }
    }
}
