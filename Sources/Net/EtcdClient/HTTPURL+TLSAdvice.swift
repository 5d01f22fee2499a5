import HTTPTransport

extension HTTPURL {
    /// Describes a failed request to this URL. A TLS port closes a plain text connection without a response, so that
    /// case names the flags.
    package func explain(_ error: any Error) -> String {
        if let failure = error as? V3CallError { return failure.logLine }
        let isUnanswered =
            switch error as? HTTPClientError {
            case .closedEarly(let headReceived): !headReceived
            case .connectFailed(_, let reason), .connectionBroken(let reason):
                reason == "EOF" || ["reset by peer", "broken pipe"].contains { reason.lowercased().contains($0) }
            default: false
            }
        guard isUnanswered, !isEncrypted else { return "\(error)" }
        return "\(error); if this port requires TLS, give --cacert, --cert and --key, and https:// in --endpoints"
    }
}
