import CCrashReport
import Ctl
import Glibc
import OperatorText
import ProcessSupport
import Server
import Utl
import WriteCtl

/// The only executable. The name that it is started with selects the server, the client or the recovery tool.
@main
enum Main {
    static func main() async {
        StandardDescriptors.open()
        etclite_install_crash_report("\(BuildVersion.etclite), commit \(BuildVersion.commit)")
        // An ignored SIGCHLD is inherited, and makes the kernel discard the exit status of every child.
        signal(SIGCHLD, SIG_DFL)
        guard let arguments = ProcessArguments.all else {
            StandardDescriptors.writeError(
                "etclite: the command line is empty; pass the name of the program as its first word\n")
            exit(1)
        }
        let environment = ProcessArguments.environment
        switch InvokedProgram(firstArgument: arguments[0], searchPath: environment["PATH"] ?? "") {
        case .server: EtcliteServer.run(arguments: Array(arguments.dropFirst()), environment: environment)
        case .client:
            exit(
                await runControlClient(
                    arguments: arguments, environment: environment, extraCommands: OwnCommands.all))
        case .recoveryTool where !Etcdutl.hasCommand(in: Array(arguments.dropFirst())):
            exit(await runRecoveryTool(arguments: Array(arguments.dropFirst())))
        case .recoveryTool, .etcdutl:
            exit(await runControlClient(arguments: arguments, environment: environment, asEtcdutl: true))
        }
    }
}
