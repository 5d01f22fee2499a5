internal import FoundationEssentials

/// Base64 (RFC 4648 §4), for the modules that import no Foundation.
package enum Base64 {
    package static func encoded(_ bytes: [UInt8]) -> [UInt8] { Array(Data(bytes).base64EncodedData()) }

    /// Nil if the text is not base64.
    package static func decoded(_ text: [UInt8]) -> [UInt8]? { Data(base64Encoded: Data(text)).map(Array.init) }
}
