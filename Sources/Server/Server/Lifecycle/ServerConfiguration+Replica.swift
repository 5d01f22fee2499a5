import APICommon
import Manual
import Members
import Raft
import ReplicaCore
import Replication
import StorageFiles

extension ServerConfiguration {
    /// Copies the settings that do not depend on the identity of the member.
    func configure(_ settings: inout ReplicaConfiguration) {
        settings.snapshotCount = snapshotCount
        settings.slowApplyNanoseconds = slowRequests.applyNanoseconds
        settings.maxV2Events = maxV2Events
        // In etcd, 0 selects the default.
        if tokenSeconds > 0 { settings.tokenSeconds = tokenSeconds }
        settings.maxPendingProposals = limits.maxPendingProposals
        settings.maxPendingProposalBytes = min(memory.proposalBytes, settings.machineSettings.maxForwardBytes)
        settings.machineSettings.maxUncommittedBytes = settings.maxPendingProposalBytes
        settings.machineSettings.maxInflightBytes = min(memory.proposalBytes, settings.machineSettings.maxInflightBytes)
        (settings.maxResponseBytes, settings.maxWatchRevisionBytes) = (memory.writeBytes, memory.writeBytes)
        (settings.machineSettings.maxCacheBytes, settings.v2CacheBytes) = (memory.entryCacheBytes, memory.v2CacheBytes)
        settings.heartbeatMilliseconds = UInt64(clamping: heartbeatMilliseconds)
        settings.electionMilliseconds = UInt64(clamping: electionMilliseconds)
        settings.program = MemberProgram(release: BuildVersion.etclite, etcdVersion: BuildVersion.etcdCompatibility)
        settings.makeMemberID = { urls, time in
            MemberID(MemberIdentity.member(peerURLs: urls, clusterName: "", time: time))
        }
        settings.accessPolicy = accessPolicy
        settings.isStrict = strictReconfigCheck
        settings.quotaBytes = quotaBytes
        settings.checksStateAtStart = initialCorruptCheck
        settings.hasStrictAlarms = strictAlarms
        settings.watchProgressNanoseconds = watchProgressNanoseconds
        settings.checkpointsLeases = checkpointsLeases
        settings.forcesNewCluster = forceNewCluster
        settings.maxLearners = maxLearners
        settings.campaignsEarlyAtStart = campaignsEarlyAtStart
        settings.startupVacuumBytes = startupVacuumBytes
        settings.forbidsV2Keys = forbidsV2Keys
        settings.retainedEntries = UInt64(
            clamping: Failpoint.limit("ETCLITE_RETAINED_ENTRIES", otherwise: Int(clamping: retainedEntries)))
    }
}
