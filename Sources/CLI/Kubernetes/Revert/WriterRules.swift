/// The rules that tell the writes of people and pipelines from those of controllers. See docs/kubernetes-undo.md.
///
/// Kubernetes does not record the difference, so each rule is a guess. A single guess can only keep `kube revert` from
/// undoing a write; it takes two that agree to hide one from `kube changed`.
struct WriterRules {
    enum Verdict {
        /// Listed and reverted.
        case edit
        /// Listed, but not reverted.
        case doubtful
        /// Neither listed nor reverted.
        case ignored
    }

    /// The beginnings of the names of field managers that only derive, count or renew.
    private static let controllers = [
        "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubelet", "cloud-controller-manager",
        "clusterrole-aggregation-controller", "api-priority-and-fairness", "cluster-autoscaler", "cert-manager",
    ]

    /// The field managers of `--by`. If there are any, they replace the guesses.
    let managers: Set<String>
    /// Whether the user has named the object.
    let isObjectNamed: Bool

    /// - Parameters:
    ///   - writer: Nil if Kubernetes has noted no manager, as for a write that only removes fields.
    ///   - lastOwner: The manager that had the changed fields before.
    func judgeUpdate(
        of node: ObjectNode, to state: ObjectSettings, by writer: String?, lastOwner: @autoclosure () -> String?
    )
        -> Verdict
    {
        if !managers.isEmpty { return includes(writer) ? .edit : writer == nil ? .doubtful : .ignored }
        if isObjectNamed { return Self.hasControllerName(writer ?? "") ? .doubtful : .edit }
        if Self.isInteractive(writer) { return node.isDerived ? .doubtful : .edit }
        let hasOwner = !node.owners.isEmpty || node.service != nil
        guard let writer else { return hasOwner || Self.isController(lastOwner(), of: state) ? .doubtful : .edit }
        if Self.isController(writer, of: state) { return hasOwner ? .ignored : .doubtful }
        return hasOwner ? .doubtful : .edit
    }

    /// Whether an object that this manager has created in the place of a deleted one counts as an edit of that.
    /// Other programs create a new thing under an old name, such as a Node that joins again, or a Secret with a new
    /// key.
    func continuesPredecessor(_ creator: String?) -> Bool {
        managers.isEmpty ? Self.isInteractive(creator) : includes(creator)
    }

    /// Whether `--by` is absent, or has this manager.
    func includes(_ manager: String?) -> Bool {
        managers.isEmpty || managers.contains(manager ?? EditedObject.unknownManager)
    }

    private static func isInteractive(_ manager: String?) -> Bool {
        manager?.hasPrefix("kubectl") == true || manager == ObjectEdit.fieldManager
    }

    private static func hasControllerName(_ manager: String) -> Bool { controllers.contains { manager.hasPrefix($0) } }

    private static func isController(_ manager: String?, of state: ObjectSettings) -> Bool {
        guard let manager, !isInteractive(manager) else { return false }
        return hasControllerName(manager)
            || state.managedFields.managers.contains { $0.name == manager && $0.subresource == "status" }
    }
}
