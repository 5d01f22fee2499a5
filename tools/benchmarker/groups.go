package main

import (
	"fmt"
	"log"
	"math"
)

// A group is a sequence of workloads that share their servers.
type group struct {
	name, title string
	servers     []string
	measure     func(figures)
	rows        []row
}

// A row is a line of the table. More is better if its unit ends in "/s", and less otherwise. A "count" has no ratio.
type row struct{ id, title, unit string }

// The figures of one run, by the ID of their row.
type figures map[string]float64

// cpuOf returns the ID of the CPU time that is shown beside a row.
func cpuOf(id string) string { return id + ", cpu" }

// A size is a number to which --scale applies, in multiples of `step`.
type size struct{ full, step int }

var (
	smallKeys      = size{50_000, namespaceKeys}
	largeKeys      = size{500_000, 2 * namespaceKeys}
	importedKeys   = size{50_000, namespaceKeys}
	watchers       = size{1000, 1}
	fleetClients   = size{5000, 10}
	historyChanges = size{1_000_000, 100}
	deletedObjects = size{1000, 1}
	archivedWrites = size{32_000, manyClients}
)

func (s size) scaled() int {
	return s.step * int(math.Max(1, math.Round(float64(s.full/s.step)**scale)))
}

func (s size) String() string { return formatNumber(float64(s.scaled())) }

func groups() []group {
	both, alone := []string{"etclite", "etcd"}, []string{"etclite"}
	return []group{
		{"single", fmt.Sprintf("One member, %v small keys", smallKeys), both, measureSingle, []row{
			{"get", "Get", "requests/s"},
			{"serial-put", "Put, 1 client", "requests/s"},
			{"put", "Put", "requests/s"},
			{"large-put", "Put of 100 KB, 16 clients", "requests/s"},
			{"list", "List of 1,000 keys, 16 clients", "lists/s"},
			{"put-beside-lists", "Put, 4 clients beside those lists", "requests/s"},
			{"watch", fmt.Sprintf("A put reaches %v watchers", watchers), "ms"},
			{"v2-get", "v2 GET", "requests/s"},
			{"v2-put", "v2 PUT", "requests/s"},
			{"v2-list", "v2 list of 1,000 unchanging keys, 16 clients", "lists/s"},
			{"v2-watch", fmt.Sprintf("A v2 PUT reaches %v watchers", watchers), "ms"},
		}},
		{"cluster", fmt.Sprintf("Three members, %v small keys", smallKeys), both, measureCluster, []row{
			{"get", "Get", "requests/s"},
			{"put", "Put", "requests/s"},
			{"v2-put", "v2 PUT", "requests/s"},
		}},
		{roundTripsGroup, "", both, measureRoundTrips, roundTripRows()},
		{"slow-disk", "Three members, one of which takes 300 ms for a sync", both, measureSlowDisk, []row{
			{"healthy-put", "p99 of a put before that", "ms"},
			{"follower-put", "p99 of a put to the slow follower", "ms"},
			{"follower-get", "p99 of a get from the slow follower", "ms"},
			{"leader-put", "p99 of a put to the slow leader", "ms"},
			{"leader-get", "p99 of a get from the slow leader", "ms"},
			{"other-put", "p99 of a put to a follower of the slow leader", "ms"},
		}},
		{"kubernetes", "Kubernetes transactions with compaction", both, measureKubernetes, []row{
			{"fixed-p99", "p99 at 1,000 a second", "ms"},
			{"fixed-bytes", "Bytes written for each, at 1,000 a second", "KB"},
			{"highest", "Highest rate", "requests/s"},
			{"highest-bytes", "Bytes written for each, at the highest rate", "KB"},
		}},
		{"everyday", "Kubernetes transactions at ordinary rates", both, measureEveryday, everydayRows()},
		{"large", fmt.Sprintf("One member, %v keys of 2 KB", largeKeys), both, measureLarge, []row{
			{"get", "Get", "requests/s"},
			{"put", "Put", "requests/s"},
			{"list", "List of 1,000 keys, 4 clients", "lists/s"},
			{"memory", "Memory after these loads, without files", "MB"},
			{"restart", "Restart after SIGKILL", "s"},
			{"backup", "Backup", "s"},
			{"deletion", "Longest put while half the keys are deleted", "ms"},
		}},
		{"recovery", "", both, measureRecovery, []row{
			{"copy", "A plain copy of the backup, with its sync", "s"},
			{"save", "`snapshot save`", "s"},
			{"member", "A new member serves", "s"},
			{"restore", "`snapshot restore`, and the start", "s"},
		}},
		{"fleet", fmt.Sprintf("A fleet of %v clients loses the leader", fleetClients), both, measureFleet, []row{
			{"recovery", "Time until all clients are current", "s"},
			{"failures", "Failed attempts, including retries", "count"},
			{"memory", "Peak memory of a member", "MB"},
		}},
		{"import", "Only etclite", alone, measureImport, []row{
			{"downtime", fmt.Sprintf("Downtime of `--import-etcd`, three members, %v keys of 2 KB", importedKeys), "s"},
		}},
		{"history", "", alone, measureHistory, []row{
			{"query", fmt.Sprintf("`history KEY` in %v changes", historyChanges), "s"},
			{"undelete", fmt.Sprintf("`kube undelete --dry-run` of %v objects in those changes", deletedObjects), "s"},
		}},
		{"recorder", "", alone, measureRecorder, []row{
			{"lag", "Recorder's lag after puts at etcd's highest rate", "s"},
			{"memory", "Recorder's peak memory", "MB"},
		}},
		{"archive", "", alone, measureArchive, []row{
			{"size", fmt.Sprintf("Archive of %v Kubernetes transactions with random values", archivedWrites), "% of their values"},
		}},
	}
}

func findGroup(name string) (g group) {
	for _, g = range groups() {
		if g.name == name {
			return g
		}
	}
	log.Fatalf("there is no group %q; see --help", name)
	return
}
