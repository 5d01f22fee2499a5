import Glibc
import Logging

extension ServerLifecycle {
    /// Logs the reason and exits without running exit handlers, because other threads may be in the middle of a write.
    static func die(_ reason: String, further: [StartupLogEvent] = []) -> Never {
        // The log accepts no line after a critical one, so use the error level when more lines follow.
        die([StartupLogEvent(further.isEmpty ? .critical : .error, "etcdmain", reason)] + further)
    }

    static func die(_ reasons: [StartupLogEvent]) -> Never {
        for (number, reason) in zip(1..., reasons) {
            let text = number == reasons.count ? NextStep.help.appended(to: reason.text) : reason.text
            Logger(label: reason.label).log(level: reason.level, "\(text)")
        }
        ProcessLog.flush()
        _exit(1)
    }
}
