import Foundation
import ProcessStart
import Server

/// The server executable.
@main
enum Main {
    static func main() {
        StandardDescriptors.open()
        guard let arguments = ProcessArguments.all else {
            StandardDescriptors.writeError("etclite: " + ProcessArguments.unavailableMessage)
            exit(1)
        }
        EtcliteServer.run(arguments: Array(arguments.dropFirst()), environment: ProcessInfo.processInfo.environment)
    }
}
