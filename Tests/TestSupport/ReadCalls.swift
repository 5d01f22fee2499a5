import Foundation

/// The number of system calls with which the calling thread reads during `body`.
package func readCalls(during body: () throws -> Void) throws -> Int {
    func total() throws -> Int {
        let file = try FileHandle(forReadingFrom: URL(fileURLWithPath: "/proc/thread-self/io"))
        let words = String(decoding: try file.readToEnd() ?? Data(), as: UTF8.self).split(
            whereSeparator: \.isWhitespace)
        guard let count = words.drop(while: { $0 != "syscr:" }).dropFirst().first.flatMap({ Int($0) }) else {
            throw CocoaError(.fileReadCorruptFile)
        }
        return count
    }
    let before = try total()
    try body()
    return try total() - before
}
