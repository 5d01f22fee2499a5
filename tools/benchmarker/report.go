package main

import (
	"fmt"
	"math"
	"path/filepath"
	"strconv"
	"strings"
)

// A comparison holds the figures of one row in all rounds. A ratio above 1 favours etclite.
type comparison struct {
	row
	ours, theirs, ratios sample
}

func (r *results) compare(g group) (comparisons []comparison) {
	for _, row := range g.rows {
		comparisons = append(comparisons, r.compareRow(g, row))
	}
	return comparisons
}

func (r *results) compareRow(g group, row row) comparison {
	c := comparison{row: row}
	for round := 0; round < *rounds; round++ {
		ours, hasOurs := r.Runs[runName(g, "etclite", round)][row.id]
		theirs, hasTheirs := r.Runs[runName(g, "etcd", round)][row.id]
		if hasOurs {
			c.ours = append(c.ours, ours)
		}
		if hasTheirs {
			c.theirs = append(c.theirs, theirs)
		}
		if hasOurs && hasTheirs && row.unit != "count" {
			c.ratios = append(c.ratios, row.ratio(ours, theirs))
		}
	}
	return c
}

// medians is empty unless both servers were measured.
func (c comparison) medians() string {
	if len(c.ratios) == 0 {
		return ""
	}
	return formatNumber(c.ours.quantile(0.5)) + " / " + formatNumber(c.theirs.quantile(0.5))
}

func (r row) ratio(ours, theirs float64) float64 {
	if strings.HasSuffix(r.unit, "/s") {
		return ours / theirs
	}
	return theirs / ours
}

// loss describes how etclite loses in this row, or is empty. A count of failures has no ratio, and is judged by its worst round.
func (c comparison) loss() string {
	switch {
	case len(c.ratios) > 0 && c.ratios.quantile(1) < 1:
		return formatNumber(c.ratios.quantile(0.5))
	case len(c.ratios) > 0 && c.ratios.quantile(0.5) < 1:
		return formatNumber(c.ratios.quantile(0.5)) + ", but not in every round"
	case c.unit == "count" && len(c.ours) > 0 && len(c.theirs) > 0 && c.ours.quantile(1) > c.theirs.quantile(1):
		return fmt.Sprintf("%v against %v", c.ours, c.theirs)
	}
	return ""
}

func formatNumber(x float64) string {
	switch {
	case x >= 999.5:
		n := int(math.Round(x))
		return fmt.Sprintf("%s,%03d", formatNumber(float64(n/1000)), n%1000)
	case x >= 10 || x == math.Trunc(x):
		return strconv.FormatFloat(x, 'f', 0, 64)
	}
	return strconv.FormatFloat(x, 'f', 2, 64)
}

func (s sample) medianAndRange() string {
	if len(s) == 0 {
		return "–"
	}
	text := formatNumber(s.quantile(0.5))
	if low, high := formatNumber(s.quantile(0)), formatNumber(s.quantile(1)); low != high {
		text += fmt.Sprintf(" (%s–%s)", low, high)
	}
	return text
}

func (s sample) String() string {
	text := s.medianAndRange()
	if len(s) > 0 && len(s) < *rounds {
		text += fmt.Sprintf(", %d of %d rounds", len(s), *rounds)
	}
	return text
}

func (s setup) String() string {
	return fmt.Sprintf("etclite %s, commit %s, against etcd %s, with `--rounds %d --duration %v --scale %v`.\nThe machine: %s.",
		s.Version, s.Commit, s.EtcdVersion, *rounds, s.Duration, s.Scale, s.Machine)
}

func (s setup) describeDisk() string {
	if !s.LimitsWrites {
		return "The disk could not be limited."
	}
	return fmt.Sprintf("For the Kubernetes rows, the server was limited to %s writes and %d MiB a second.",
		formatNumber(writesPerSecond), writtenBytesPerSecond>>20)
}

func (r *results) markdown() string {
	table, losses := "| Workload | Unit | etclite | etcd | Ratio | CPU µs each, etclite / etcd |\n|---|---|--:|--:|--:|--:|\n", []string{}
	for _, g := range groups() {
		if separateTables[g.name] != "" {
			continue
		}
		if g.title != "" {
			table += fmt.Sprintf("| **%s** | | | | | |\n", g.title)
		}
		for _, c := range r.compare(g) {
			cpu := r.compareRow(g, row{id: cpuOf(c.id), unit: "µs"})
			table += fmt.Sprintf("| %s | %s | %v | %v | %v | %s |\n", c.title, c.unit, c.ours, c.theirs, c.ratios, cpu.medians())
			if loss := c.loss(); loss != "" {
				losses = append(losses, fmt.Sprintf("%s. %s: %s", g.title, c.title, loss))
			}
			if loss := cpu.loss(); loss != "" {
				losses = append(losses, fmt.Sprintf("%s. %s, CPU time: %s", g.title, c.title, loss))
			}
		}
	}
	return fmt.Sprintf("\n%v\n%s\n\n![The ratios of the table below](images/benchmarks.svg)\n\n%s\n", r.Setup, r.Setup.describeDisk(), table) +
		section("Where etclite loses", losses) + section("Failed runs", r.Failures)
}

// The groups that have a table of their own, with the heading of its first column.
var separateTables = map[string]string{roundTripsGroup: "Median in ms", "recovery": "Seconds"}

// part returns the runs of one of the separate tables, or for an empty name those of the main table.
func (r *results) part(table string) *results {
	belongs := func(run string) bool {
		for name := range separateTables {
			if strings.HasPrefix(run, name) {
				return name == table
			}
		}
		return table == ""
	}
	part := &results{Setup: r.Setup, Runs: map[string]figures{}}
	for name, measured := range r.Runs {
		if belongs(name) {
			part.Runs[name] = measured
		}
	}
	for _, failure := range r.Failures {
		if belongs(failure) {
			part.Failures = append(part.Failures, failure)
		}
	}
	return part
}

func (r *results) separateTable(name, heading string) string {
	table := "| " + heading + " | etclite | etcd | Ratio |\n|---|--:|--:|--:|\n"
	for _, c := range r.compare(findGroup(name)) {
		table += fmt.Sprintf("| %s | %v | %v | %v |\n", c.title, c.ours, c.theirs, c.ratios)
	}
	return fmt.Sprintf("\n%v\n\n%s\n", r.Setup, table) + section(failuresTitle, r.Failures)
}

func section(title string, items []string) string {
	if len(items) == 0 {
		return ""
	}
	return fmt.Sprintf("### %s\n\n- %s\n\n", title, strings.Join(items, "\n- "))
}

func reportFile() string { return filepath.Join(*outputDirectory, filepath.Base(*frameFile)) }

// splitFrame returns the text between the markers of the tool, and the frame around it.
func splitFrame(frame, tool string) (before, generated, after string) {
	beginMarker, endMarker := "<!-- begin: generated by "+tool+" -->\n", "<!-- end: generated by "+tool+" -->\n"
	before, rest, _ := strings.Cut(frame, beginMarker)
	generated, after, hasMarkers := strings.Cut(rest, endMarker)
	check(hasMarkers, "%s needs these lines:\n%s%s", *frameFile, beginMarker, endMarker)
	return before + beginMarker, generated, endMarker + after
}

// fillFrame returns the frame with `text` between the markers of the tool.
func fillFrame(frame, tool, text string) string {
	before, _, after := splitFrame(frame, tool)
	return before + text + after
}

// writeReport leaves a table as it is in the frame if none of its groups has run.
func writeReport(r *results) {
	report := readFile(*frameFile)
	for name, heading := range separateTables {
		if part := r.part(name); !part.isEmpty() {
			report = fillFrame(report, "tools/benchmark, "+name, part.separateTable(name, heading))
		}
	}
	others := r.part("")
	if !others.isEmpty() {
		report = fillFrame(report, "tools/benchmark", others.markdown())
		writeFile(*outputDirectory+"/images/benchmarks.svg", others.chart())
	}
	writeFile(reportFile(), report)
}
