import EtcdProto
import GoCompat
import SwiftProtobuf

extension V3 {
    /// Decodes the response bodies of the JSON gateway.
    enum GatewayJSON {
        /// Decodes a response. Unknown fields and enum names are ignored, because the server may be newer than the client.
        ///
        /// - Returns: Nil if the JSON is not a valid `Response`.
        static func message<Response: SwiftProtobuf.Message>(in json: [UInt8]) -> Response? {
            var options = JSONDecodingOptions()
            options.ignoreUnknownFields = true
            do {
                let response = try Response(jsonUTF8Bytes: json, options: options)
                try EnumRangeCheck.run(on: response)
                return response
            } catch {
                return nil
            }
        }

        /// Decodes one frame of a stream: `{"result":{…}}` or `{"error":{…}}`.
        ///
        /// - Returns: Nil if the JSON has neither form.
        /// - Throws: `CallError.rejected`.
        static func message<Response: SwiftProtobuf.Message>(inFrame json: [UInt8]) throws(CallError) -> Response? {
            if let colon = json.firstIndex(of: UInt8(ascii: ":")), let end = json.lastIndex(of: UInt8(ascii: "}")), colon < end,
                json[..<colon].filter({ !InputLine.isWhitespace($0) }).elementsEqual(#"{"result""#.utf8)
            {
                return message(in: Array(json[(colon + 1)..<end]))
            }
            if let rejection = rejection(in: json) { throw rejection }
            return nil
        }

        /// Decodes an error response or an error frame; returns nil if the JSON is neither.
        static func rejection(in json: [UInt8]) -> CallError? {
            let body =
                (try? CheckedJSON.decode(ErrorFrame.self, from: json).error)
                ?? (try? CheckedJSON.decode(ErrorBody.self, from: json))
            guard let body, let code = body.code ?? body.grpcCode else { return nil }
            return .rejected(code: code, message: body.message ?? body.error ?? "")
        }

        private struct ErrorFrame: Decodable {
            let error: ErrorBody
        }

        /// The field names depend on the version of etcd, and on whether the method streams.
        private struct ErrorBody: Decodable {
            let code: Int?
            let grpcCode: Int?
            let message: String?
            let error: String?

            private enum CodingKeys: String, CodingKey {
                case code, message, error
                case grpcCode = "grpc_code"
            }
        }
    }
}

extension SwiftProtobuf.Message {
    /// The message as JSON with the original field names, and with integers and enums as unquoted numbers. Every version of the
    /// gateway accepts this form. Encoding fails only for well-known types, which etcd's messages do not use.
    var numericJSON: [UInt8] {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        options.alwaysPrintInt64sAsNumbers = true
        options.alwaysPrintEnumsAsInts = true
        return (try? jsonUTF8Bytes(options: options)) ?? []
    }
}
