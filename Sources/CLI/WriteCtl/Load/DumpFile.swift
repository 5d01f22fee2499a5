import Ctl
import Glibc
import History
import InspectCtl
import Kubernetes
import OperatorText
import Presentation
import ProcessSupport
import Recovery
import StorageFiles

/// The file of `load`, checked in full, with its keys moved to their destination.
struct DumpFile {
    /// `--prefix` and `--dest-prefix`.
    struct Move {
        let prefix: String
        /// Nil leaves the keys where they are.
        let destination: String?
    }

    /// Room for a value of 10 MiB in which every byte is escaped. A line is in memory several times.
    private static let maxLineBytes: Int = 64 << 20

    /// For messages.
    let name: String
    let plan: LoadPlan
    private(set) var space: KeySpace
    /// The number of keys outside `--prefix`.
    private(set) var omitted: Int = 0
    /// Whether `--prefix` is a v2 directory with a TTL, or lies below one. The plan may lack that directory.
    private(set) var isBelowTTL: Bool = false

    /// - Parameters:
    ///   - path: `-` for standard input.
    ///   - space: The API that a flag names. Otherwise the first key decides.
    init(_ path: String, space: KeySpace?, move: Move) throws {
        name = path == "-" ? "standard input" : path
        let descriptor: Int32 = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
        guard descriptor >= 0 else { throw CommandError(v3: "cannot open \(name): \(FileOperations.errorText(errno))") }
        defer { close(descriptor) }
        var status: stat = stat()
        let size: UInt64? = fstat(descriptor, &status) == 0 ? UInt64(exactly: status.st_size) : nil
        // Looking into a pipe would take its first bytes.
        if status.st_mode & S_IFMT == S_IFREG, path != "-", SourceKind(path) != nil {
            throw CommandError(
                v3:
                    "\(name) is a database, and load reads text; for a backup or a snapshot, make that with: etcliteutl dump \(SafeText.shellQuoted(path)) PREFIX > FILE"
            )
        }
        plan = try LoadPlan()
        self.space = space ?? .v3
        var reader: InputReader = InputReader(descriptor, name: name, maxBytes: Self.maxLineBytes)
        var mover: Mover? = space.map { Mover(move, in: $0) }
        var number: Int = 0
        var bytes: UInt64 = 0
        var isEmpty: Bool = true
        while true {
            number += 1
            let text: [UInt8]
            do { text = try reader.read(.request) } catch { throw invalid(number, reason(for: error)) }
            if text.isEmpty { break }
            bytes += UInt64(text.count)
            ProgressPrinter.reportBytes("checking the file", bytes, of: size)
            let parsed: DumpLine?
            do { parsed = try DumpLine(parsing: text) } catch { throw invalid(number, error.reason) }
            guard let line = parsed else { continue }
            isEmpty = false
            if mover == nil {
                self.space = line.space ?? .v3
                mover = Mover(move, in: self.space)
            }
            try add(line, number: number, as: mover?.destination(of: line.key))
            if line.isDirectory, line.expires, mover?.isWithin(line.key) == true { isBelowTTL = true }
        }
        // In `dump | load -`, the shell reports only the status of `load`.
        if isEmpty {
            throw CommandError(v3: "\(name) is empty: the dump has failed, or has found no keys. Nothing was written.")
        }
        if plan.count == 0, omitted > 0 {
            throw CommandError(
                v3: "no key in \(name) begins with \(KeyFormat.format(KeyFormat.parse(move.prefix))); check --prefix")
        }
    }

    func invalid(_ line: Int, _ reason: String, advice: String? = nil) -> CommandError {
        CommandError(v3: "\(name), line \(line): \(reason). Nothing was written." + (advice.map { "\n" + $0 } ?? ""))
    }

    /// - Parameter key: Nil if the line is outside the prefix.
    private mutating func add(_ line: DumpLine, number: Int, as key: [UInt8]?) throws {
        if let other = line.space ?? (line.isDirectory ? .v2 : nil), other != space {
            throw invalid(
                number,
                "it is for the \(other.name) API, but the file is read as \(space.name); load each API from a file of its own, with --v2 or --v3"
            )
        }
        guard let key else {
            omitted += 1
            return
        }
        // The root of v2 always exists.
        if key.isEmpty, line.isDirectory { return }
        guard !key.isEmpty else { throw invalid(number, "its key would be empty; give another --dest-prefix") }
        guard key == line.key || !StoredValue.isBoundToKey(line.value) else {
            throw invalid(
                number,
                "its value is encrypted for its own key, so kube-apiserver could not decrypt it under another one",
                advice: "Load it under its own key, or copy the object with kubectl, so that it is encrypted anew.")
        }
        let entry: LoadPlan.Entry = LoadPlan.Entry(
            line: number, key: key, value: line.value, isDirectory: line.isDirectory, expires: line.expires)
        if let earlier = try plan.add(entry) {
            throw invalid(number, "the key \(KeyFormat.format(key)) is already in line \(earlier)")
        }
    }
}

/// Replaces a prefix as `make-mirror` does. In v2, both prefixes are directories.
private struct Mover {
    private let source: KeySelection
    private let destination: [UInt8]?

    init(_ move: DumpFile.Move, in space: KeySpace) {
        source = KeyArgument(move.prefix, isPrefix: true).keys(in: space)
        destination = move.destination.map { KeyArgument($0, isPrefix: true).keys(in: space).range.start }
    }

    /// Whether the prefix is this v2 directory, or lies below it.
    func isWithin(_ directory: [UInt8]) -> Bool {
        KeySelection(subtree: KeyArgument.path(directory)).contains(source.range.start)
    }

    /// Nil for a key outside the prefix.
    func destination(of key: [UInt8]) -> [UInt8]? {
        let key: [UInt8] = source.space == .v2 ? KeyArgument.path(key) : key
        guard source.contains(key) else { return nil }
        return destination.map { $0 + key.dropFirst(source.range.start.count) } ?? key
    }
}
