import GoCompat

/// The value of `--log-rotation-config-json`, with the fields and defaults of Go's `lumberjack`, which etcd uses.
package struct LogRotation: Equatable, Sendable {
    package var maxBytes = 100 << 20
    /// The age at which a rotated file is removed; 0 for never.
    package var maxDays = 0
    /// The number of rotated files to keep; 0 for all.
    package var maxBackups = 0
    /// Whether the names of rotated files have the local time instead of UTC.
    package var usesLocalTime = false
    package var compresses = false
}

extension LogRotation {
    /// Unknown fields are ignored, as in etcd.
    init(json: String) throws(StartupError) {
        let example =
            #"Use the form {"maxsize": 100, "maxage": 0, "maxbackups": 0, "localtime": false, "compress": false}"#
        let object: JSONValue
        do {
            object = try JSONValue.parse(Array(json.utf8))
        } catch {
            throw .verification("improperly formatted log rotation config: \(error.message). \(example)")
        }
        func invalid(_ reason: String) -> StartupError {
            .verification("invalid log rotation config: \(reason). \(example)")
        }
        func number(_ name: String) throws(StartupError) -> Int {
            guard let value = object[name], value != .null else { return 0 }
            guard case .number(let digits) = value, let number = Int(String(decoding: digits, as: UTF8.self)) else {
                throw invalid("\(name) must be a whole number")
            }
            return max(0, min(number, Int(Int32.max)))
        }
        func flag(_ name: String) throws(StartupError) -> Bool {
            guard let value = object[name], value != .null else { return false }
            guard case .bool(let flag) = value else { throw invalid("\(name) must be true or false") }
            return flag
        }
        guard object.kind == .object || object == .null else { throw invalid("it must be an object") }
        self.init()
        let megabytes = try number("maxsize")
        if megabytes > 0 { maxBytes = megabytes << 20 }
        maxDays = try number("maxage")
        maxBackups = try number("maxbackups")
        usesLocalTime = try flag("localtime")
        compresses = try flag("compress")
    }
}
