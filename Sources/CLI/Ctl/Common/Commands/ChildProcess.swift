import Glibc
import Platform
import StorageFiles

/// Runs the programs of the watch and lock commands, and reports failures with the error texts of Go's `os/exec`.
///
/// A program inherits stdout, stderr and the process group, so Ctrl-C reaches it directly. The client never signals it.
enum ChildProcess {
    /// The reason why a program did not start, or did not succeed.
    struct Failure: Equatable {
        let text: String
        /// The status with which `etcdctl lock` exits: the program's own, 255 after a signal, and 1 if it did not start.
        var status: Int32 = 1
    }

    /// Runs a program and waits for it, even if the task is cancelled. Returns nil on success.
    ///
    /// - Parameters:
    ///   - words: The program and its arguments.
    ///   - awaitsExit: False returns once it has started, so that a slow `exec-watch` handler does not delay the next event.
    static func run(_ words: [String], environment: [String: String], awaitsExit: Bool = true) async -> Failure? {
        let name: String = words.first ?? ""
        guard let path = name.contains("/") ? name : ChildProgram.locate(name) else {
            return Failure(text: "exec: \"\(name)\": executable file not found in $PATH")
        }
        let program: ChildProgram = ChildProgram(path, arguments: words, environment: environment.map { "\($0)=\($1)" })
        return await withCheckedContinuation { (continuation: CheckedContinuation<Failure?, Never>) in
            let hasThread: Bool = WorkerThread.startDetached(name: "child") {
                do throws(ChildProgram.StartFailure) {
                    let outcome = try program.runAttached { if !awaitsExit { continuation.resume(returning: nil) } }
                    if awaitsExit { continuation.resume(returning: failure(of: outcome)) }
                } catch {
                    let reason: String = String(cString: strerror(error.errno)).lowercased()
                    continuation.resume(returning: Failure(text: "fork/exec \(path): \(reason)"))
                }
            }
            if !hasThread { continuation.resume(returning: Failure(text: "fork/exec \(path): too many threads")) }
        }
    }

    private static func failure(of outcome: ChildProgram.Outcome) -> Failure? {
        guard let status = outcome.exitCode else {
            return Failure(text: "signal: \(String(cString: strsignal(outcome.signal)).lowercased())", status: 255)
        }
        return status == 0 ? nil : Failure(text: "exit status \(status)", status: status)
    }
}
