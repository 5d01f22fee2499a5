package main

import (
	"fmt"
	"regexp"
	"strings"
)

// A measure is a kind of figure, of which less is better. docs/bad-days.md gives the reasons for the margins.
type measure struct {
	name   string
	margin float64
}

const relativeMargin = 0.25

var (
	clientMeasures   = []measure{{"errors", 4}, {"put-wait", 3}, {"read-wait", 3}, {"watch-wait", 3}, {"lost-lease", 0}}
	electionsMeasure = measure{"elections", 1}
)

// The sides of the comparison.
const ourSide, theirSide = 0, 1

// An outcome holds the runs of one row.
type outcome struct {
	badDay
	runs [2][]figures
	// Runs that gave no figures. They stay in the report even if a repetition succeeds.
	failures  []string
	isDecided bool
}

func (o *outcome) sample(side int, figure string) (s sample) {
	for _, run := range o.runs[side] {
		s = append(s, run[figure])
	}
	return s
}

// isWorse tells whether the side's best run is clearly worse than the other side's worst.
func (o *outcome) isWorse(side int, figure string, m measure) bool {
	return len(o.runs[side]) > 0 && o.sample(side, figure).quantile(0) > o.sample(1-side, figure).quantile(1)*(1+relativeMargin)+m.margin
}

// losses returns the figures in which the side is worse. A further round can only remove some.
func (o *outcome) losses(side int) (names []string) {
	for _, c := range o.clients() {
		for _, m := range clientMeasures {
			if figure := c.name + " " + m.name; o.isWorse(side, figure, m) {
				names = append(names, figure)
			}
		}
	}
	if o.isWorse(side, electionsMeasure.name, electionsMeasure) {
		names = append(names, electionsMeasure.name)
	}
	return names
}

// buys returns what the row's loss in a figure buys, or nothing if it is not accepted.
func (d badDay) buys(figure string) string {
	for _, a := range d.accepted {
		if regexp.MustCompile("^(" + a.figures + ")$").MatchString(figure) {
			return a.buys
		}
	}
	return ""
}

func (o *outcome) verdict() (text string, passes bool) {
	if !o.isDecided {
		return "undecided", false
	}
	for _, figure := range o.losses(ourSide) {
		if o.buys(figure) == "" {
			return "WORSE", false
		}
	}
	if o.losses(ourSide) != nil {
		return "worse, accepted", true
	} else if o.losses(theirSide) != nil {
		return "better", true
	}
	return "level", true
}

func (o *outcome) pair(figure string) string {
	return o.sample(ourSide, figure).medianAndRange() + " / " + o.sample(theirSide, figure).medianAndRange()
}

// String returns the verdict for the console, with a line for each client that fares worse with us.
func (o *outcome) String() string {
	verdict, _ := o.verdict()
	line := fmt.Sprintf("%-32s round %d: %s", o.name(), len(o.runs[ourSide]), verdict)
	if count := len(o.losses(theirSide)); count > 0 {
		line += fmt.Sprintf("; better figures: %d", count)
	}
	previous := ""
	for _, figure := range o.losses(ourSide) {
		client, name, _ := strings.Cut(figure, " ")
		if client == previous {
			line += fmt.Sprintf(", %s %s", name, o.pair(figure))
		} else {
			line += fmt.Sprintf("\n    worse: %s %s", figure, o.pair(figure))
		}
		previous = client
	}
	return line
}

// clientRange returns the medians of the clients that fared best and worst.
func (o *outcome) clientRange(side int, m measure) string {
	if len(o.runs[side]) == 0 {
		return "–"
	}
	var medians sample
	for _, c := range o.clients() {
		medians = append(medians, o.sample(side, c.name+" "+m.name).quantile(0.5))
	}
	best, worst := formatNumber(medians.quantile(0)), formatNumber(medians.quantile(1))
	if best == worst {
		return best
	}
	return best + "–" + worst
}

func (o *outcome) csvLine(figure string, m measure) string {
	verdict := "level"
	if o.isWorse(ourSide, figure, m) {
		verdict = "worse"
	} else if o.isWorse(theirSide, figure, m) {
		verdict = "better"
	}
	ours, theirs := o.sample(ourSide, figure), o.sample(theirSide, figure)
	return fmt.Sprintf("%s,%s,%d,%q,%q,%s", o.name(), figure, len(ours), ours.medianAndRange(), theirs.medianAndRange(), verdict)
}

func (o *outcome) csvLines() (lines []string) {
	for _, c := range o.clients() {
		for _, m := range clientMeasures {
			lines = append(lines, o.csvLine(c.name+" "+m.name, m))
		}
	}
	return append(lines, o.csvLine(electionsMeasure.name, electionsMeasure))
}

// describeLosses returns one item for each reason.
func (o *outcome) describeLosses() (items []string) {
	reasons, lost := []string{}, map[string][]string{}
	for _, figure := range o.losses(ourSide) {
		reason := "Not accepted."
		if buys := o.buys(figure); buys != "" {
			reason = "What it buys: " + buys
		}
		if lost[reason] == nil {
			reasons = append(reasons, reason)
		}
		lost[reason] = append(lost[reason], figure+" "+o.pair(figure))
	}
	for _, reason := range reasons {
		items = append(items, fmt.Sprintf("`%s`: %s. %s", o.name(), strings.Join(lost[reason], "; "), reason))
	}
	return items
}

func (o *outcome) tableLine() string {
	verdict, _ := o.verdict()
	line := fmt.Sprintf("| %s | %s |", o.name(), verdict)
	for _, m := range clientMeasures {
		line += fmt.Sprintf(" %s / %s |", o.clientRange(ourSide, m), o.clientRange(theirSide, m))
	}
	return line + fmt.Sprintf(" %s |", o.pair(electionsMeasure.name))
}
