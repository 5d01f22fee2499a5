package main

import (
	"fmt"
	"regexp"
	"sort"
	"strings"
)

const lossesTitle, failuresTitle = "Where etclite loses", "Failed runs"

// A page is the generated part of docs/bad-days.md, and bad-days.csv. Each item but the headings begins with the name of its row.
type page struct{ headings, table, losses, failures, csv []string }

func newPage(heading string, outcomes []*outcome) page {
	p := page{headings: []string{heading}}
	for _, o := range outcomes {
		p.table = append(p.table, o.tableLine())
		p.losses = append(p.losses, o.describeLosses()...)
		p.failures = append(p.failures, o.failures...)
		p.csv = append(p.csv, o.csvLines()...)
	}
	return p
}

func (p page) markdown() string {
	header := "| Row | etclite is |"
	for _, m := range clientMeasures {
		header += " " + m.name + " |"
	}
	header += " elections |\n|---|---|" + strings.Repeat("--:|", len(clientMeasures)+1)
	return fmt.Sprintf("\n%s\n\n%s\n%s\n\n", strings.Join(p.headings, "\n\n"), header, strings.Join(p.table, "\n")) +
		section(lossesTitle, p.losses) + section(failuresTitle, p.failures)
}

// csvText returns every figure. They are too many for the table.
func (p page) csvText() string {
	return "row,figure,rounds,etclite: median (range),etcd: median (range),etclite is\n" + strings.Join(p.csv, "\n") + "\n"
}

// parsePage reads what `markdown` and `csvText` have written.
func parsePage(markdown, csv string) page {
	p := page{csv: strings.Split(strings.TrimSpace(csv), "\n")[1:]}
	items := &p.losses
	for _, line := range strings.Split(markdown, "\n") {
		switch {
		case line == "### "+failuresTitle:
			items = &p.failures
		case strings.HasPrefix(line, "- "):
			*items = append(*items, line[2:])
		case strings.HasPrefix(line, "|") && rowOf(line) >= 0:
			p.table = append(p.table, line)
		case line != "" && line[0] != '|' && line[0] != '#':
			p.headings = append(p.headings, line)
		}
	}
	return p
}

var firstWord = regexp.MustCompile("[^|`, ]+")

// rowOf returns the index in `badDays` of the row that an item describes, or -1.
func rowOf(item string) int {
	name := firstWord.FindString(item)
	for i, d := range badDays {
		if d.name() == name {
			return i
		}
	}
	return -1
}

// merge replaces the rows that `later` has, and says which they are.
func (p page) merge(later page) page {
	isReplaced, names := map[int]bool{-1: true}, []string{}
	for _, line := range later.table {
		isReplaced[rowOf(line)] = true
		names = append(names, "`"+firstWord.FindString(line)+"`")
	}
	combine := func(earlier, later []string) (items []string) {
		for _, item := range earlier {
			if !isReplaced[rowOf(item)] {
				items = append(items, item)
			}
		}
		items = append(items, later...)
		sort.SliceStable(items, func(i, j int) bool { return rowOf(items[i]) < rowOf(items[j]) })
		return items
	}
	source := "From a later run: " + strings.Join(names, ", ") + ". "
	var headings []string
	for _, heading := range p.headings {
		if !strings.HasPrefix(heading, source) {
			headings = append(headings, heading)
		}
	}
	return page{append(headings, source+later.headings[0]), combine(p.table, later.table), combine(p.losses, later.losses),
		combine(p.failures, later.failures), combine(p.csv, later.csv)}
}
