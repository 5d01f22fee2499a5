import InspectProto

extension FuzzTarget {
    /// The page of metrics that `etclitectl status` receives from a member.
    static let metrics = FuzzTarget(
        name: "metrics",
        seeds: { [bytes("# TYPE etcd_a gauge\netcd_a{b=\"c\",d=\"e\"} 1.5\netcd_a +Inf\n")] },
        run: { input in
            let samples = ScrapedMetrics(page: input).samples("etcd_a")
            for sample in samples { precondition(!sample.value.isNaN && sample["d"].utf8.allSatisfy { $0 < 0x7f }) }
            return !samples.isEmpty
        })
}
