import Foundation

extension V3 {
    /// One message of a gateway stream: `{"result":{…}}` or `{"error":{…}}`.
    struct Frame {
        /// Nil if the JSON has neither form.
        let message: Message?

        /// - Throws: `CallError.rejected`.
        init(_ json: [UInt8], _ schema: MessageSchema) throws(CallError) {
            let object = (try? JSONSerialization.jsonObject(with: Data(json))) as? [String: Any]
            if let error = object?["error"] as? [String: Any], let callError = Self.rejection(error) { throw callError }
            message = (object?["result"] as? [String: Any]).flatMap { Message($0, as: schema) }
        }

        /// Decodes an error response of the gateway; returns nil if the JSON is not one.
        static func rejection(in json: [UInt8]) -> CallError? {
            ((try? JSONSerialization.jsonObject(with: Data(json))) as? [String: Any]).flatMap { object in
                rejection(object["error"] as? [String: Any] ?? object)
            }
        }

        private static func rejection(_ object: [String: Any]) -> CallError? {
            guard let code = (object["code"] ?? object["grpc_code"]) as? NSNumber else { return nil }
            return .rejected(code: code.intValue, message: (object["message"] ?? object["error"]) as? String ?? "")
        }
    }

    /// Splits a byte stream into lines, scanning each byte only once.
    struct LineBuffer {
        private var bytes: [UInt8] = []
        private var start = 0
        private var scanned = 0

        mutating func append(_ chunk: [UInt8]) {
            if start > 0 {
                bytes.removeFirst(start)
                scanned -= start
                start = 0
            }
            bytes += chunk
        }

        /// Returns the next non-empty line, without its newline.
        mutating func next() -> [UInt8]? {
            while let end = bytes[scanned...].firstIndex(of: UInt8(ascii: "\n")) {
                let line = bytes[start..<end]
                start = end + 1
                scanned = start
                if !line.isEmpty { return Array(line) }
            }
            scanned = bytes.count
            return nil
        }

        /// The bytes after the last line returned.
        var rest: [UInt8] { Array(bytes[start...]) }
    }
}
