import Codec
import GoCompat
import Logging

extension CopySource {
    /// Logs who receives this copy of all keys and password hashes. Call it before the first byte, since a part may be all they want.
    ///
    /// - Parameter recipient: The address, with the user or the member if there is one.
    package func logDownload(by recipient: [UInt8], through route: String) {
        Logger(label: "etcdserver").notice(
            "sending a copy of the state (\(size) bytes) to \(GoFormat.quoted(recipient)) through \(route)")
    }
}
