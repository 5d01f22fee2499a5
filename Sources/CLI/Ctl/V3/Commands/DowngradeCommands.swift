import EtcdProto

/// The `downgrade` commands. They are for etcd; etclite's server rejects the call.
extension V3 {
    enum DowngradeCommands {
        static let command = Command(
            name: "downgrade", usage: "Downgrade related commands", argumentsUsage: "<subcommand>",
            action: .group([
                Command(
                    name: "cancel", usage: "Cancels a downgrade of the cluster",
                    action: .v3 { try await send(.cancel, $0) }),
                Command(
                    name: "enable", usage: "Starts a downgrade of the cluster", argumentsUsage: "<TARGET_VERSION>",
                    action: .v3 { try await send(.enable, $0) }),
                Command(
                    name: "validate", usage: "Checks that the cluster can be downgraded",
                    argumentsUsage: "<TARGET_VERSION>",
                    action: .v3 { try await send(.validate, $0) }),
            ]))

        private static func send(_ action: Etcdserverpb_DowngradeRequest.DowngradeAction, _ invocation: Invocation)
            async throws
        {
            guard action == .cancel || invocation.arguments.count == 1 else {
                throw CommandError(
                    usage: invocation.arguments.isEmpty ? "TARGET_VERSION not provided" : "too many arguments")
            }
            let request = Etcdserverpb_DowngradeRequest.with {
                $0.action = action
                $0.version = invocation.arguments.first ?? ""
            }
            let response = try await invocation.connect().call(.downgrade, request)
            try invocation.printer.print(
                done: response, response.header, "Downgrade \(action) success, cluster version \(response.version)")
        }
    }
}
