package main

import (
	"fmt"
	"math"
	"sort"
	"strings"
)

// A cost is a row of the table of operations. Each array has the smaller size first, and NaN for a missing figure.
type cost struct {
	operation
	ours, theirs, ratios [2]float64
	// The growth of the CPU time between the sizes, divided by that of the job.
	ourGrowth, theirGrowth float64
}

// medianOfRounds returns NaN if no round has the figure.
func medianOfRounds(rounds []figures, figure func(round figures) float64) float64 {
	var all sample
	for _, round := range rounds {
		// A missing time is 0, so a quotient with it is 0, infinite or NaN.
		if x := figure(round); x > 0 && !math.IsInf(x, 0) {
			all = append(all, x)
		}
	}
	if len(all) == 0 {
		return math.NaN()
	}
	return all.quantile(0.5)
}

func newCost(o operation, rounds []figures) cost {
	c, sizes := cost{operation: o}, operationSizes()
	for i, size := range sizes {
		ours, theirs := costID(o.name, "etclite", size), costID(o.name, "etcd", size)
		c.ours[i] = medianOfRounds(rounds, func(f figures) float64 { return f[ours] })
		c.theirs[i] = medianOfRounds(rounds, func(f figures) float64 { return f[theirs] })
		c.ratios[i] = medianOfRounds(rounds, func(f figures) float64 { return f[ours] / f[theirs] })
	}
	growth := func(server string) float64 {
		perItem := func(f figures, size int) float64 { return f[costID(o.name, server, size)] / float64(o.items(size)) }
		return medianOfRounds(rounds, func(f figures) float64 { return perItem(f, sizes[1]) / perItem(f, sizes[0]) })
	}
	c.ourGrowth, c.theirGrowth = growth("etclite"), growth("etcd")
	return c
}

// worstRatio is 0 for a case without a counterpart.
func (c cost) worstRatio() (worst float64) {
	for _, ratio := range c.ratios {
		if ratio > worst {
			worst = ratio
		}
	}
	return worst
}

// costTable is Markdown whose columns also line up on a terminal.
func costTable(selected []suite, rounds []figures) string {
	var costs []cost
	width, sizes := len("Case"), operationSizes()
	for _, b := range selected {
		for _, o := range b.cases {
			if c := newCost(o, rounds); !math.IsNaN(c.ours[0]) {
				costs = append(costs, c)
				width = int(math.Max(float64(width), float64(len(o.name))))
			}
		}
	}
	sort.SliceStable(costs, func(i, j int) bool {
		if a, b := costs[i].worstRatio(), costs[j].worstRatio(); a != b {
			return a > b
		}
		return costs[i].ourGrowth > costs[j].ourGrowth
	})
	line := func(name string, cells ...string) string {
		text := fmt.Sprintf("| %-*s |", width, name)
		for _, cell := range cells {
			text += fmt.Sprintf(" %9s |", cell)
		}
		return text + "\n"
	}
	text := fmt.Sprintf("CPU µs for one action, at the sizes %s and %s. A ratio above 1 favours etcd. "+
		"A growth above 1 is faster than that of the job.\n\n", formatNumber(float64(sizes[0])), formatNumber(float64(sizes[1])))
	headings := []string{"Items", "etclite", "etcd", "Ratio", "Items", "etclite", "etcd", "Ratio", "Growth", "etcd's"}
	text += line("Case", headings...) + "|" + strings.Repeat("-", width+2) + "|" + strings.Repeat("----------:|", len(headings)) + "\n"
	for _, c := range costs {
		var cells []string
		for i, size := range sizes {
			cells = append(cells, costCells(float64(c.items(size)), c.ours[i], c.theirs[i], c.ratios[i])...)
		}
		text += line(c.name, append(cells, costCells(c.ourGrowth, c.theirGrowth)...)...)
	}
	return text
}

func costCells(numbers ...float64) (cells []string) {
	for _, x := range numbers {
		if math.IsNaN(x) {
			cells = append(cells, "–")
		} else {
			cells = append(cells, formatNumber(x))
		}
	}
	return cells
}
