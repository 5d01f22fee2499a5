import Ctl
import GoCompat
import Kubernetes
import OperatorText
import Presentation
import StorageFiles

/// Sends patches to kube-apiserver with the user's `kubectl`, now or from a script.
///
/// A patch goes to the standard input, because other users of the machine can read the arguments of a process.
enum Kubectl {
    /// Nil if there is no kubectl.
    static func context() -> String? {
        guard let path = ChildProgram.locate("kubectl") else { return nil }
        var name: String = "(none)"
        let program: ChildProgram = ChildProgram(path, arguments: ["kubectl", "config", "current-context"])
        return (try? program.run(as: "kubectl", CancellationToken()) { name = SafeText.escaped($0) }).map { _ in name }
    }

    /// Returns the error text, or nil on success.
    static func patch(_ edit: ObjectEdit, with patch: JSONValue, isDryRun: Bool = false) -> String? {
        var program: ChildProgram = ChildProgram(
            ChildProgram.locate("kubectl") ?? "kubectl", arguments: ["kubectl"] + arguments(edit, isDryRun: isDryRun))
        program.input = Array(patch.line.utf8)
        // An error may quote the whole object.
        program.maxMessageBytes = 16 << 20
        do {
            let outcome: ChildProgram.Outcome = try program.run(as: "kubectl", CancellationToken())
            return outcome.failure.map { _ in
                errorText(outcome.messages, isSecret: edit.key.qualifiedResource == "secrets")
            }
        } catch { return error.description }
    }

    /// An error may quote the patched object.
    static func errorText(_ errors: [UInt8], isSecret: Bool) -> String {
        // This is all that kube-apiserver says about a failed test.
        if errors.firstRange(of: "due to an error in our request".utf8) != nil {
            return "its UID or its fields are not as in the preview; check that kubectl's context is this cluster"
        }
        // kubectl's address when it has no configuration, as under sudo.
        if errors.firstRange(of: "connection to the server localhost:8080 ".utf8) != nil {
            return "kubectl reaches no cluster; set KUBECONFIG, under kubeadm to /etc/kubernetes/admin.conf"
        }
        if errors.firstRange(of: #"User "kubernetes-admin" cannot "#.utf8) != nil {
            return "kubeadm's admin.conf has lost its permissions; set KUBECONFIG to /etc/kubernetes/super-admin.conf"
        }
        let shown = isSecret ? errors.prefix { !"{[".utf8.contains($0) } : errors[...]
        return SafeText.shortened(
            shown.split(separator: UInt8(ascii: "\n")).map { SafeText.escaped($0) }.joined(separator: " "), to: 600)
    }

    /// The lines of a script for `sh` that applies the patches, waits, and exits with 0 only if all values are back.
    ///
    /// It is one compound command, so a shell runs no part of a truncated copy.
    ///
    /// - Parameter note: The end of the message of success.
    static func script(
        _ objects: [(edit: ObjectEdit, patches: ObjectEdit.Patches)], wait: Duration, isComplete: Bool, note: String
    ) -> [String] {
        func command(_ edit: ObjectEdit, _ patch: JSONValue, isDryRun: Bool = false) -> String {
            "printf '%s' \(SafeText.shellQuoted(patch.line)) | kubectl \(arguments(edit, isDryRun: isDryRun).commandText) >/dev/null"
                // An error may quote the data.
                + (edit.key.qualifiedResource == "secrets" ? " 2>&1" : "")
        }
        var lines = ["{", "failed=\(isComplete ? 0 : 1)", #"fail() { printf '%s\n' "$1" >&2; failed=1; }"#]
        for (edit, patches) in objects {
            let commands = [patches.values, patches.managers].compactMap { $0 }.map { command(edit, $0) }
            guard let last = commands.last else { continue }
            lines += commands.dropLast().map { $0 + " &&" }
            lines += [last + " ||", ["fail", "Not patched: " + edit.key.argumentText].commandText]
        }
        lines += [
            "echo 'Checking for \(wait.components.seconds) s that the values stay.'",
            "sleep \(wait.components.seconds)",
        ]
        for (edit, patches) in objects {
            lines.append(command(edit, patches.check, isDryRun: true) + " ||")
            lines.append(["fail", "Not back: " + edit.key.argumentText].commandText)
        }
        lines += [
            #"[ "$failed" = 0 ] || { echo 'Not all values are back. Run etclitectl kube changed to see who has set them.' >&2; exit 1; }"#,
            ["printf", "%s\\n", "Done: the values are back." + note].commandText, "}",
        ]
        return lines
    }

    private static func arguments(_ edit: ObjectEdit, isDryRun: Bool) -> [String] {
        ["patch", "--type=json", "--patch-file=/dev/stdin", "--field-manager=" + ObjectEdit.fieldManager]
            + (isDryRun ? ["--dry-run=server"] : []) + edit.kubectlArguments
    }
}
