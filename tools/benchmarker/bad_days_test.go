package main

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

func TestOnlyAClearAndRepeatedLossIsBlamed(t *testing.T) {
	bad, otherwiseBad := figures{"go-one errors": 20}, figures{"json lost-lease": 1}
	for name, c := range map[string]struct {
		rounds   [][2]figures
		verdict  string
		passes   bool
		accepted string
	}{
		"no run":              {nil, "undecided", false, ""},
		"within the margin":   {[][2]figures{{{"go-one errors": 29}, bad}}, "level", true, ""},
		"one loss":            {[][2]figures{{{"go-one errors": 30}, bad}}, "undecided", false, ""},
		"one win":             {[][2]figures{{nil, bad}}, "undecided", false, ""},
		"repeated loss":       {[][2]figures{{bad, nil}, {bad, nil}}, "WORSE", false, ""},
		"repeated win":        {[][2]figures{{nil, bad}, {nil, bad}}, "better", true, ""},
		"different losses":    {[][2]figures{{bad, nil}, {otherwiseBad, nil}}, "level", true, ""},
		"loss beside a win":   {[][2]figures{{otherwiseBad, bad}, {otherwiseBad, bad}}, "WORSE", false, ""},
		"elections":           {[][2]figures{{{"elections": 2}, nil}, {{"elections": 2}, nil}}, "WORSE", false, ""},
		"accepted loss":       {[][2]figures{{bad, nil}, {bad, nil}}, "worse, accepted", true, "go-one .*"},
		"other accepted loss": {[][2]figures{{bad, nil}, {bad, nil}}, "WORSE", false, "json .*"},
	} {
		o := outcome{badDay: day(crash, onLeader, acceptedLoss{c.accepted, "Something."})}
		for _, round := range c.rounds {
			o.addRound(round[0], round[1], 2)
		}
		if verdict, passes := o.verdict(); verdict != c.verdict || passes != c.passes {
			t.Errorf("%s: %s, passes: %v", name, verdict, passes)
		}
	}
}

func TestFiguresShowGapsLagAndSilence(t *testing.T) {
	at := func(began, ended int64) span { return span{time.Unix(began, 0), time.Unix(ended, 0)} }
	measured := clientLog{
		"put":     {at(11, 11), at(19, 20), at(25, 25)},
		"read":    {at(11, 15), at(12, 20), at(13, 25), at(26, 26)},
		"watch":   {at(9, 9), at(12, 12)},
		"error":   {at(8, 9), at(9, 16)},
		"renewed": {at(8, 8), at(24, 24)},
	}.figures(time.Unix(10, 0), time.Unix(30, 0))
	expected := figures{"put-wait": 9, "read-wait": 13, "watch-wait": 18, "errors": 1, "lost-lease": 1}
	for _, m := range clientMeasures {
		if measured[m.name] != expected[m.name] {
			t.Errorf("%s is %v instead of %v", m.name, measured[m.name], expected[m.name])
		}
	}
}

func TestReportShowsTheLossOfOneClientAndARowWithoutRuns(t *testing.T) {
	outcomes := []*outcome{{badDay: day(crash, onLeader)}, {badDay: day(crash, onFollower)}}
	outcomes[0].addRound(figures{"json errors": 20}, nil, 2)
	outcomes[0].addRound(figures{"json errors": 40}, nil, 2)
	results := newPage("", outcomes)
	report := results.markdown() + results.csvText()
	for _, expected := range []string{
		"| crash.leader | WORSE | 0–30 / 0 |",
		"| crash.follower | undecided | – / – |",
		"json errors 30 (20–40) / 0. Not accepted.",
		`crash.leader,json errors,2,"30 (20–40)","0",worse`,
	} {
		if !strings.Contains(report, expected) {
			t.Errorf("%s is not in:\n%s", expected, report)
		}
	}
}

func TestMergeReplacesOnlyTheRowsOfTheLaterRun(t *testing.T) {
	run := func(d badDay, errors float64, failures ...string) *outcome {
		o := &outcome{badDay: d, failures: failures}
		o.addRound(figures{d.clients()[0].name + " errors": errors}, nil, 1)
		return o
	}
	kept := run(day(crash, onLeader), 20, "crash.leader, etcd: it has exited")
	repeated := run(day(restart, onFollower), 0)
	added := run(day(restart, onFollower).with(commandsWithPasswords), 30)
	first := newPage("First.", []*outcome{run(repeated.badDay, 40, "restart.follower, etcd: it has exited"), kept})
	later := newPage("Second.", []*outcome{repeated, added})

	expected := newPage("First.", []*outcome{repeated, kept, added})
	expected.headings = append(expected.headings, "From a later run: `restart.follower`, `restart.follower.ctl-passwords`. Second.")
	merged := first
	for range []string{"once", "again"} {
		merged = parsePage(merged.markdown(), merged.csvText()).merge(later)
		if !reflect.DeepEqual(merged, expected) {
			t.Errorf("the page is:\n%s\ninstead of:\n%s", merged.markdown()+merged.csvText(), expected.markdown()+expected.csvText())
		}
	}
}
