import EtcdProto
import GoCompat
import SwiftProtobuf

extension SwiftProtobuf.Message {
    /// The `-w protobuf` output. Encoding fails only above 2 GiB, which is more than the client accepts in a response.
    var protobuf: [UInt8] { (try? serializedBytes()) ?? [] }

    /// The `-w json` output. As in etcdctl, this is Go's encoding of the generated structs. It differs from protobuf's
    /// JSON with these options only in the escapes within strings, and in oneofs, which only a transaction's response
    /// has.
    var goJSON: String {
        var options = JSONEncodingOptions()
        options.preserveProtoFieldNames = true
        options.alwaysPrintInt64sAsNumbers = true
        options.alwaysPrintEnumsAsInts = true
        // Encoding fails only for well-known types, which etcd's messages do not use.
        let json: [UInt8] = (try? jsonUTF8Bytes(options: options)) ?? []
        var result: [UInt8] = []
        var literalStart: Int?
        var isEscaped = false
        for (index, byte) in json.enumerated() {
            guard let start = literalStart else {
                if byte == UInt8(ascii: "\"") { literalStart = index } else { result.append(byte) }
                continue
            }
            if byte == UInt8(ascii: "\""), !isEscaped {
                result += goLiteral(json[start...index])
                literalStart = nil
            }
            isEscaped = byte == UInt8(ascii: "\\") && !isEscaped
        }
        return String(decoding: result, as: UTF8.self)
    }

    /// The members of `goJSON` without the braces, for embedding in another object; nil if there are none.
    var goJSONMembers: String? {
        let members = goJSON.dropFirst().dropLast()
        return members.isEmpty ? nil : String(members)
    }
}

/// Rewrites a JSON string literal with Go's escapes.
private func goLiteral(_ literal: ArraySlice<UInt8>) -> [UInt8] {
    let content = literal.dropFirst().dropLast()
    let text =
        content.contains(UInt8(ascii: "\\"))
        ? (try? CheckedJSON.decode(String.self, from: literal)) ?? "" : String(decoding: content, as: UTF8.self)
    return Array(GoText.json(text).utf8)
}

extension Etcdserverpb_TxnResponse {
    /// Go wraps each oneof in another object.
    func goJSON(of release: V3.EtcdRelease) -> String {
        func wrapped(_ json: String, _ name: String, _ oldName: String) -> String {
            #"{"Response":{"\#(release == .v34 ? oldName : name)":\#(json)}}"#
        }
        var rest = self
        rest.responses = []
        let operations: [String] = responses.map { operation in
            switch operation.response {
            case .responseRange(let range): wrapped(range.goJSON, "response_range", "ResponseRange")
            case .responsePut(let put): wrapped(put.goJSON, "response_put", "ResponsePut")
            case .responseDeleteRange(let deletion):
                wrapped(deletion.goJSON, "response_delete_range", "ResponseDeleteRange")
            case .responseTxn(let transaction): wrapped(transaction.goJSON(of: release), "response_txn", "ResponseTxn")
            case nil: "{}"
            }
        }
        let list: String? = operations.isEmpty ? nil : #""responses":[\#(operations.joined(separator: ","))]"#
        return "{" + [rest.goJSONMembers, list].compactMap { $0 }.joined(separator: ",") + "}"
    }
}
