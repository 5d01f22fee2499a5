import Testing

@testable import Ctl

@Suite("Child processes")
struct ChildProcessTests {
    @Test(arguments: [
        (["sh", "-c", "exit 3"], "exit status 3"), (["sh", "-c", "kill -PIPE $$"], "signal: broken pipe"),
        (["/"], "fork/exec /: permission denied"), (["/etc/passwd"], "fork/exec /etc/passwd: permission denied"),
    ])
    func failureHasGoErrorText(words: [String], text: String) async {
        #expect(await ChildProcess.run(words, environment: [:])?.text == text)
    }

    @Test
    func unusualEnvironmentDoesNotPreventStart() async {
        #expect(await ChildProcess.run(["sh", "-c", #"test "$A" = a"#], environment: ["A": "a\0b", "1B": "b"]) == nil)
    }

    @Test
    func cancellationDoesNotKillProgram() async {
        let task = Task {
            withUnsafeCurrentTask { $0?.cancel() }
            return await ChildProcess.run(["sh", "-c", "exit 3"], environment: [:])
        }
        #expect(await task.value?.text == "exit status 3")
    }
}
