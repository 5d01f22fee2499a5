package main

// The parts from which the tables of the group operations build their cases of commands.

import (
	"bytes"
	"fmt"
	"os/exec"
	"strings"
)

// arguments splits a command line, in which @PAST stands for the revision that the suite has noted.
func (s *subject) arguments(line string) []string {
	return strings.Fields(strings.ReplaceAll(line, "@PAST", fmt.Sprint("@", s.past)))
}

func (s *subject) ctlCommand(line string) *exec.Cmd {
	m := *s.cluster[0]
	if strings.Contains(line, "--v2") {
		m.url = "https://" + m.httpAddress
	}
	command := exec.Command(ctlProgram(s.server), append(m.clientFlags(), s.arguments("--command-timeout 5m "+line)...)...)
	command.Env = []string{"ETCDCTL_API=3", "TMPDIR=" + current.Directory}
	return command
}

// run returns the standard output, and adds the command's CPU time to the subject's.
func (s *subject) run(command *exec.Cmd) []byte {
	var messages bytes.Buffer
	command.Stderr = &messages
	text, err := command.Output()
	check(err == nil, "%v: %q", err, &messages)
	s.commandMicroseconds += float64((command.ProcessState.UserTime() + command.ProcessState.SystemTime()).Microseconds())
	return text
}

func checkMarks(text []byte, mark string, expected int) {
	count := bytes.Count(text, []byte(mark))
	check(count == expected, "the output has %s %d times instead of %d: %.300q", mark, count, expected, text)
}

// listing returns the plan of a command that prints `mark` once for each item.
func listing(mark string, command func(s *subject) *exec.Cmd) plan {
	return func(s *subject) action {
		return func(_, _ int) { checkMarks(s.run(command(s)), mark, s.items) }
	}
}

func ctl(line, mark string) plan {
	return listing(mark, func(s *subject) *exec.Cmd { return s.ctlCommand(line) })
}

func v2Ctl(line, mark string) plan {
	return listing(mark, func(s *subject) *exec.Cmd {
		flags := []string{"--endpoints", "https://" + s.cluster[0].httpAddress, "--no-sync", "--timeout", "1m", "--total-timeout", "1m",
			"--ca-file", scratch("ca.pem"), "--cert-file", scratch("cert.pem"), "--key-file", scratch("key.pem")}
		command := exec.Command(ctlProgram(s.server), append(flags, s.arguments(line)...)...)
		command.Env = []string{"ETCDCTL_API=2"}
		return command
	})
}

// utl reads the files of the running member.
func utl(line, mark string) plan {
	return listing(mark, func(s *subject) *exec.Cmd {
		words := s.arguments(line)
		return exec.Command(program("etcliteutl"), append([]string{words[0], s.cluster[0].directory}, words[1:]...)...)
	})
}

// ctlPrinting returns the plan of a command whose output has the number of items, in the given format.
func ctlPrinting(line, format string) plan {
	return func(s *subject) action {
		return func(_, _ int) { checkOutput(string(s.run(s.ctlCommand(line))), fmt.Sprintf(format, s.items)) }
	}
}

func revert(keys string) plan { return ctlPrinting("revert "+keys+" --to @PAST --yes", "Done: %d ") }
