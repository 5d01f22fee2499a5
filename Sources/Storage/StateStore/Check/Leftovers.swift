import StorageFiles

/// The findings of a `StateCheck` that cannot change an answer: pages and rows that nothing refers to. They stop no
/// member.
package final class Leftovers {
    /// Describes the pages that are neither in use nor on the freelist.
    package var pages: String?
    package var rows: [String] = []

    package static let remedy =
        "stop the member, and replace its directory with the result of: etcliteutl compact DIR --into NEW"

    package init() {}

    package var isEmpty: Bool { pages == nil && rows.isEmpty }

    /// For an operator; nil if there are none.
    package var text: String? {
        let findings = ([pages].compactMap { $0 } + rows).joined(separator: "; ")
        return isEmpty
            ? nil : "tree.db has unused data that cannot be erased (\(findings)). Its keys are sound; \(Self.remedy)"
    }

    /// Brings `MarkerFile.lostPages` up to date. A failure is no reason to stop a member, and the next check tries
    /// again.
    package func record(for database: String) {
        guard let directory = Self.directory(of: database) else { return }
        if pages == nil {
            try? MarkerFile.lostPages.remove(in: directory)
        } else {
            try? MarkerFile.lostPages.create(in: directory)
        }
    }

    /// Whether the last check of this file has found such pages. Whatever moves or cleans pages would take them for
    /// corruption.
    package static func hasPages(_ database: String) -> Bool {
        directory(of: database).map(MarkerFile.lostPages.exists) ?? false
    }

    private static func directory(of database: String) -> DataDirectory? {
        guard database.hasSuffix("/member/tree.db") else { return nil }
        return DataDirectory(path: FileOperations.directoryOf(FileOperations.directoryOf(database)))
    }

    /// Deletes the rows, in a file that has just passed the check.
    package static let deletion = """
        DELETE FROM revisions WHERE change <= (SELECT purged_change FROM state) AND change NOT IN (
            SELECT change FROM newest UNION SELECT previous FROM revisions WHERE change > (SELECT purged_change FROM state));
        DELETE FROM deleted WHERE change NOT IN (SELECT change FROM revisions);
        DELETE FROM change_values WHERE "index" NOT IN (\(ValueLog.references));
        DELETE FROM event_only_values WHERE "index" NOT IN (\(ValueLog.references))
        """
}
