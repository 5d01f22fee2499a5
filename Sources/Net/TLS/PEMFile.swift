import FoundationEssentials
import GoCompat
import SwiftASN1

/// The blocks of a file with certificates, keys or revocation lists (RFC 7468).
///
/// Like Go, it overlooks blanks, empty lines and the text between blocks, and a malformed block does not hide the
/// others. BoringSSL and SwiftASN1 reject some of the files that templates produce.
package struct PEMFile {
    package struct Block {
        /// The words after `BEGIN`.
        let label: String
        /// The file and the line, for messages.
        let location: String
        /// Nil if the block is not base64, or lacks its `END` line.
        fileprivate var content: [UInt8]?

        func der() throws(TLSError) -> [UInt8] {
            guard let content, !content.isEmpty else {
                throw TLSError("\(location): the \(label) block is cut off, or is not base64")
            }
            return content
        }

        /// The block alone in the strict form, which every library reads.
        package func text() throws(TLSError) -> [UInt8] {
            Array(PEMDocument(type: label, derBytes: try der()).pemString.utf8)
        }
    }

    private var all: [Block] = []

    private static let begin: [UInt8] = Array("-----BEGIN ".utf8)
    private static let dashes: [UInt8] = Array("-----".utf8)
    private static let blanks: [UInt8] = Array(" \t\r".utf8)
    private static let byteOrderMark: [UInt8] = [0xef, 0xbb, 0xbf]

    /// - Parameter name: The path of the file.
    package init(_ bytes: [UInt8], name: String) {
        // Nil between blocks.
        var base64: [UInt8]?
        for (index, raw) in bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false).enumerated() {
            // A bundle that `cat` has made may have a byte order mark before each block.
            var line = raw.dropFirst(raw.starts(with: Self.byteOrderMark) ? 3 : 0).drop(while: Self.blanks.contains)
            while let last = line.last, Self.blanks.contains(last) { line.removeLast() }
            if line.starts(with: Self.begin) {
                let label = line.dropFirst(Self.begin.count).prefix { $0 != UInt8(ascii: "-") }.prefix(64)
                all.append(Block(label: String(escapingNonASCII: label), location: "\(name), line \(index + 1)"))
                base64 = []
            } else if line.starts(with: Self.dashes), let text = base64.take(), let open = all.last {
                guard line.elementsEqual("-----END \(open.label)-----".utf8) else { continue }
                all[all.count - 1].content = Data(base64Encoded: Data(text)).map { [UInt8]($0) }
            } else if !line.contains(UInt8(ascii: ":")) {
                // A line with a colon is a header, such as `Proc-Type`.
                base64?.append(contentsOf: line.filter { !Self.blanks.contains($0) })
            }
        }
    }

    /// The blocks whose label ends with one of the kinds. `PRIVATE KEY` therefore also finds an `EC PRIVATE KEY`.
    package func blocks(of kinds: [String]) -> [Block] {
        all.filter { block in kinds.contains { block.label.hasSuffix($0) } }
    }
}
