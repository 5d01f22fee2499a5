import Foundation
import Testing

/// Runs `Clients/debian-package.sh`.
@Suite("The Debian package in a clean chroot", .blocking)
struct DebianPackageTests {
    /// The host's Debian mirror; nil if it does not respond, or if this process cannot create a chroot.
    private static let mirror: String? = {
        guard geteuid() == 0, ["debootstrap", "dpkg-deb", "strip", "ip", "nsenter", "curl"].allSatisfy(Program.isInstalled),
            (try? Run("unshare", ["--net", "--pid", "--fork", "--mount-proc", "chroot", "/", "true"]))?.succeeded == true
        else { return nil }
        let script = """
            . /etc/os-release && [ "$ID" = debian ] &&
            uri=$(apt-get indextargets --no-release-info --format '$(REPO_URI)' "Release: $VERSION_CODENAME" | head -1) &&
            curl -fsLm 20 -o /dev/null "${uri}dists/$VERSION_CODENAME/Release" && printf %s "$uri"
            """
        return (try? Run("/bin/sh", ["-c", script])).flatMap { $0.succeeded ? $0.text : nil }
    }()

    @Test(.enabled(if: mirror != nil, "needs root on Debian, namespaces, debootstrap and a mirror"))
    func packageReplacesDebiansEtcdAndRunsWithItsSettings() throws {
        let testDir = try TestDirectory()
        let bin = URL(fileURLWithPath: Program.server).deletingLastPathComponent().path
        let build = try Run(
            "/bin/bash", [Repository.root + "/tools/package", "--bin", bin, "--output", testDir.path, "--etcd-names"],
            environment: ["DPKG_DEB_COMPRESSOR_TYPE": "none", "ETCLITE_PACKAGE_LOCAL": "yes"], seconds: 300)
        let package = try #require(Files.names(testDir.path).first { $0.hasSuffix(".deb") }, "\(build.text)")
        let script = [
            "/bin/bash", Repository.endToEndTests + "/Clients/debian-package.sh", testDir("root"), testDir(package),
            Program.server,
            try #require(Self.mirror),
        ]
        let run = try Run("unshare", ["--pid", "--kill-child", "--mount-proc"] + script, seconds: 900)
        #expect(run.succeeded && run.text.hasSuffix("ok: purge\n"), "\(run.text)")
    }
}
