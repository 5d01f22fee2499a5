import GoCompat

/// The output formats for a v2 key response.
enum ResponseFormat: String {
    case simple, extended, json

    /// - Returns: Newline-terminated lines.
    func text(of response: KeyResponse) -> String {
        switch self {
        case .simple where response.action == "delete": "PrevNode.Value: \(response.previous?.value ?? "")\n"
        case .simple: response.node.value + "\n"
        case .extended: Self.extendedText(response)
        case .json: Self.jsonText(response) + "\n"
        }
    }

    private static func extendedText(_ response: KeyResponse) -> String {
        var text = """
            Key: \(response.node.key)
            Created-Index: \(response.node.createdIndex)
            Modified-Index: \(response.node.modifiedIndex)\n
            """
        if let previous = response.previous { text += "PrevNode.Value: \(previous.value)\n" }
        text += "TTL: \(response.node.ttl)\nIndex: \(response.index)\n"
        if response.action != "delete" { text += "\n\(response.node.value)\n" }
        return text
    }

    private static func jsonText(_ response: KeyResponse) -> String {
        let previous = response.previous.map(jsonText) ?? "null"
        return
            "{\"action\":\(GoText.json(response.action)),\"node\":\(jsonText(response.node)),\"prevNode\":\(previous)}"
    }

    /// Re-encodes the node instead of copying the server's bytes, to match etcdctl's field order and nulls.
    private static func jsonText(_ node: KeyNode) -> String {
        var text = "{\"key\":\(GoText.json(node.key))"
        if node.isDirectory { text += ",\"dir\":true" }
        text += ",\"value\":\(GoText.json(node.value))"
        text += ",\"nodes\":" + (node.nodes.map { "[\($0.map(jsonText).joined(separator: ","))]" } ?? "null")
        text += ",\"createdIndex\":\(node.createdIndex),\"modifiedIndex\":\(node.modifiedIndex)"
        if let expiration = node.expiration { text += ",\"expiration\":\(GoText.json(expiration))" }
        if node.ttl != 0 { text += ",\"ttl\":\(node.ttl)" }
        return text + "}"
    }
}
