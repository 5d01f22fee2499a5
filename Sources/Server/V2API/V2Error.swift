import APICommon
import HTTPTransport
import NIOCore
import ReplicaCore
import V2Store

/// An error of the v2 keys API. All its error codes are defined in this file.
package struct V2Error: Error, Equatable {
    package let code: Int
    package let status: HTTPStatus
    package let message: StaticString
    /// Omitted from the body when empty. Stored as bytes, because it can contain keys and values.
    package let cause: [UInt8]
    /// Zero for request validation errors and for error 300.
    package let index: UInt64

    private init(_ code: Int, _ status: HTTPStatus, _ message: StaticString, cause: [UInt8], index: UInt64 = 0) {
        self.code = code
        self.status = status
        self.message = message
        self.cause = cause
        self.index = index
    }

    package static func == (left: V2Error, right: V2Error) -> Bool {
        left.code == right.code && left.cause == right.cause && left.index == right.index
    }

    package init(_ error: V2StoreError, index: UInt64) {
        switch error {
        case .keyNotFound(let path):
            self.init(100, .notFound, "Key not found", cause: path.displayBytes, index: index)
        case .compareFailed(let value, let number):
            let parts = [
                value.map { Self.comparison($0.given, $0.actual) },
                number.map { Self.comparison(Array(String($0.given).utf8), Array(String($0.actual).utf8)) },
            ].compactMap { $0 }
            let cause = Array(parts.joined(separator: [UInt8(ascii: " ")]))
            self.init(101, .preconditionFailed, "Compare failed", cause: cause, index: index)
        case .notAFile(let path):
            self.init(102, .forbidden, "Not a file", cause: path?.displayBytes ?? [], index: index)
        case .notADirectory(let path):
            self.init(104, .badRequest, "Not a directory", cause: path.displayBytes, index: index)
        case .keyAlreadyExists(let path):
            self.init(105, .preconditionFailed, "Key already exists", cause: path.displayBytes, index: index)
        case .rootIsReadOnly:
            self.init(107, .badRequest, "Root is read only", cause: Array("/".utf8), index: index)
        case .directoryNotEmpty(let path):
            self.init(108, .forbidden, "Directory not empty", cause: path.displayBytes, index: index)
        }
    }

    package init(_ reason: Unavailable) {
        let cause =
            switch reason {
            case .diskFull:
                "etcdserver: no space left on the disk of this member; writes are rejected until space is freed"
            case .filesLocked:
                "etcdserver: another program has locked the files of this member; writes are rejected until the lock is released"
            case .filesRemoved:
                "etcdserver: the files of this member were removed; writes are rejected because they would be lost"
            case .timedOut, .timedOutLeaderLost, .timedOutConnectionLost, .noLeader, .stopped, .diskHangs, .lagging,
                .unheard,
                .overloaded, .exceedsBudget, .failed:
                V3Error(reason).message
            case .servedByOthers: "etcdserver: this member is out of service; use another member"
            case .corrupt:
                "etcdserver: corrupt cluster: the state of this member differs from the others'; use another member"
            }
        self.init(300, .internalServerError, "Raft Internal Error", cause: Array(cause.utf8))
    }

    /// The error for a write to `/_etcd/machines`, which is generated from the membership.
    static func keyword(_ path: TreePath, index: UInt64) -> V2Error {
        V2Error(
            106, .badRequest, "The prefix of given key is a keyword in etcd", cause: path.displayBytes, index: index)
    }

    package static let unauthorized = V2Error(
        110, .unauthorized, "The request requires user authentication", cause: Array("Insufficient credentials".utf8))

    static func previousValue(_ cause: StaticString) -> V2Error {
        V2Error(201, .badRequest, "PrevValue is Required in POST form", cause: Array(cause))
    }

    static func ttl(_ cause: StaticString) -> V2Error {
        V2Error(202, .badRequest, "The given TTL in POST form is not a number", cause: Array(cause))
    }

    static func index(_ cause: StaticString) -> V2Error {
        V2Error(203, .badRequest, "The given index in POST form is not a number", cause: Array(cause))
    }

    static func field(_ cause: StaticString) -> V2Error {
        V2Error(209, .badRequest, "Invalid field", cause: Array(cause))
    }

    /// The invalid field is the key. etcd has no such response: it closes the connection.
    static let pathTooLong = V2Error(
        209, .badRequest, "Invalid field",
        cause: Array("key is longer than \(TreePath.maxBytes) bytes or deeper than \(TreePath.maxSegments) levels".utf8)
    )

    static func form(_ cause: [UInt8]) -> V2Error {
        V2Error(210, .badRequest, "Invalid POST form", cause: cause)
    }

    static let refreshValue = V2Error(
        211, .badRequest, "Value provided on refresh", cause: Array("A value was provided on a refresh".utf8))
    static let refreshTTL = V2Error(
        212, .badRequest, "A TTL must be provided on refresh", cause: Array("No TTL value set".utf8))

    /// etcd 0.4's response to `/v2/leader` when there is no leader.
    static func election(index: UInt64) -> V2Error {
        V2Error(301, .internalServerError, "During Leader Election", cause: [], index: index)
    }

    static func cleared(oldest: UInt64, waitIndex: UInt64, index: UInt64) -> V2Error {
        let cause = Array("the requested history has been cleared [\(oldest)/\(waitIndex)]".utf8)
        let message: StaticString = "The event in requested index is outdated and cleared"
        return V2Error(401, .badRequest, message, cause: cause, index: index)
    }

    private static func comparison(_ given: [UInt8], _ actual: [UInt8]) -> [UInt8] {
        [UInt8(ascii: "[")] + given + Array(" != ".utf8) + actual + [UInt8(ascii: "]")]
    }

    package var body: ByteBuffer {
        var body = ByteBuffer()
        write(into: &body)
        return body
    }

    /// Writes the response body, including its newline.
    package func write(into buffer: inout ByteBuffer) {
        buffer.writeStaticString("{\"errorCode\":")
        buffer.writeDecimal(UInt64(code.magnitude))
        buffer.writeStaticString(",\"message\":\"")
        buffer.writeStaticString(message)
        buffer.writeStaticString("\"")
        if !cause.isEmpty { buffer.writeJSONString(cause, after: ",\"cause\":") }
        buffer.writeStaticString(",\"index\":")
        buffer.writeDecimal(index)
        buffer.writeStaticString("}\n")
    }
}

extension TreePath {
    /// The path as it appears in errors, where the root is a slash.
    fileprivate var displayBytes: [UInt8] { isRoot ? [UInt8(ascii: "/")] : bytes }
}
