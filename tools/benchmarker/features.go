package main

// The workloads that etcd has no counterpart for.

import (
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

func checkOutput(text, expected string) {
	check(strings.Contains(text, expected), "%.1000s\nthe output lacks %q", text, expected)
}

func measureImport(f figures) {
	c := startCluster("etcd", 3)
	s := fill(c, "/registry/pods", importedKeys.scaled(), objectBytes)
	for i := len(c) - 1; i >= 0; i-- { // The leader is last, so that it need not hand over.
		c[i].stop(syscall.SIGTERM)
	}
	f["downtime"] = seconds(func() {
		c.start("etclite", "--import-etcd")
		c.connection(0).do("KV/Put", encode("first", "write"))
	})
	s.verify()
}

func putJSON(path string, length int, metadata string) message {
	return putTransaction("/registry/"+path, fmt.Appendf(nil, `{"apiVersion":"v1","kind":"Object","metadata":{"uid":%q%s},"spec":"%x"}`,
		path, metadata, randomValue(rand.Int(), length/2)))
}

// createAndDeleteNamespace deletes the contents one by one, as Kubernetes' namespace controller does.
func createAndDeleteNamespace(member connection) {
	path := func(n int) string { return fmt.Sprintf("kind%ds/shop/object-%d", n%20, n) }
	member.do("KV/Txn", putJSON("namespaces/shop", 100, ""))
	each(8, deletedObjects.scaled(), func(_, n int) { member.do("KV/Txn", putJSON(path(n), objectBytes, "")) })
	member.do("KV/Txn", putJSON("namespaces/shop", 100, `,"deletionTimestamp":"2026-01-01T00:00:00Z"`))
	each(8, deletedObjects.scaled(), func(_, n int) { member.do("KV/DeleteRange", encode("/registry/"+path(n))) })
	member.do("KV/DeleteRange", encode("/registry/namespaces/shop"))
}

// hundredChanges renews 80 node leases, creates 10 events and updates 10 pods.
func hundredChanges(batch int) (transaction message) {
	for n := batch * 80; n < (batch+1)*80; n++ {
		transaction = append(transaction, putJSON(fmt.Sprint("leases/kube-node-lease/node-", n%500), 300, "")...)
	}
	for n := batch * 10; n < (batch+1)*10; n++ {
		transaction = append(transaction, putJSON(fmt.Sprint("events/other/event-", n), 400, "")...)
		transaction = append(transaction, putJSON(fmt.Sprint("pods/other/pod-", n%2000), objectBytes, "")...)
	}
	return transaction
}

func measureHistory(f figures) {
	c := startCluster("etclite", 1, "--history-max-bytes", fmt.Sprint(1<<40))
	member, batches := c.connection(0), historyChanges.scaled()/100
	member.do("KV/Put", encode("wanted", "first-value"))
	createAndDeleteNamespace(member)
	each(4, batches, func(_, batch int) {
		if revision := member.do("KV/Txn", hundredChanges(batch)).revision(); batch%1000 == 0 {
			member.do("KV/Compact", encode(revision))
		}
	})
	member.do("KV/Compact", encode(member.do("KV/Put", encode("wanted", "last-value")).revision(), 1))
	readTree(c[0].directory)
	query := func(command, expected string) float64 {
		arguments := append(c[0].clientFlags(), strings.Fields("--command-timeout 5m "+command)...)
		return seconds(func() { checkOutput(output(program("etclitectl"), arguments...), expected) })
	}
	f["query"] = query("history wanted", "first-value")
	f["undelete"] = query("kube undelete namespace shop --dry-run", fmt.Sprint(deletedObjects.scaled()+1, " to write"))
}

// recorderMetric returns -1 while the recorder does not serve the metric.
func recorderMetric(url, name string) int {
	if response, err := http.Get(url + "/metrics"); err == nil {
		defer response.Body.Close()
		if match := regexp.MustCompile(`(?m)^etclite_recorder_` + name + ` (\d+)`).FindSubmatch(must(io.ReadAll(response.Body))); match != nil {
			return must(strconv.Atoi(string(match[1])))
		}
	}
	return -1
}

func measureRecorder(f figures) {
	c := startCluster("etcd", 1)
	s, url := fill(c, "/registry/pods", smallKeys.scaled(), objectBytes), "http://"+freeAddresses(1)[0]
	arguments := []string{"record", "--data-dir", scratch("recording"), "--listen-metrics-urls", url}
	recorder := startProcess("etcliteutl", append(arguments, c[0].clientFlags()...)...)
	catchUp := func() {
		revision := c.revision()
		await(func() bool { return recorderMetric(url, "revision") >= revision })
	}
	catchUp()
	rate(manyClients, 3**duration, s.writer(manyClients))
	f["lag"] = seconds(catchUp)
	f["memory"] = recorder.memory("VmHWM")
	check(recorderMetric(url, "gaps_total") == 0 && recorderMetric(url, "timelines_total") == 0, "the recorder has missed changes")
}

func measureArchive(f figures) {
	archive, restored := scratch("archive"), scratch("restored")
	c := startCluster("etclite", 1, "--archive-dir", archive)
	p := newControlPlane(c)
	each(manyClients, archivedWrites.scaled(), func(client, _ int) { p.write(client) })
	c.connection(0).do("KV/Put", encode("wanted", "last-value"))
	c[0].stop(syscall.SIGTERM)
	f["size"] = 100 * float64(readTree(archive)) / float64(p.valueBytes.Load())
	output(program("etcliteutl"), "restore", "--archive", archive, "--data-dir", restored)
	checkOutput(output(program("etcliteutl"), "get", restored, "--v3", "wanted"), "last-value")
}
