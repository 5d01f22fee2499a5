/// A lookup of the keys that are attached to a lease.
package struct LeaseKeyQuery: Hashable, Sendable {
    package enum Selection: Hashable, Sendable {
        case all
        /// One key on which the user lacks the permission, or none. That decides a check, however many keys the lease
        /// has. The result of such a lookup has no time to live.
        case anyDenied(to: AuthName?, PermissionType)
    }

    package let lease: Int64
    package let selection: Selection

    package init(lease: Int64, _ selection: Selection) {
        self.lease = lease
        self.selection = selection
    }
}
