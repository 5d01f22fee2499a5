/// A member's progress with `etclitectl forget`, and the places where it has old values besides its history.
package struct ForgetStatus: Codable, Sendable {
    /// The log entries of the last command that the member has applied, and of the last that it has carried out.
    package var applied: UInt64 = 0
    package var finished: UInt64 = 0
    /// The step that an unfinished command has reached.
    package var activity = ""
    package var compactedRevision: Int64 = 0
    /// The v2 index of the oldest event that is kept for watches; 0 if there is none.
    package var oldestEvent: UInt64 = 0
    /// The paths that the command removes, whatever their age.
    package var setAside: [String] = []
    /// Descriptions of the archives and backups that it leaves alone.
    package var copies: [String] = []

    package init() {}
}
