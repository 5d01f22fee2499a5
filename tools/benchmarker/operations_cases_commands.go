package main

// The cases of the commands that read many keys. Their cost includes that of the command's own process.

import (
	"fmt"
	"os"
	"strings"
)

// Texts that an output has once for each key: as it is, and with --hex.
const keyMark, hexPrefix = keyPrefix + "/namespace-", `\x2f\x6b\x65\x79\x73\x2f`

func commandSuite() suite {
	get := func(options, mark string) plan { return ctl("get /keys/ --prefix "+options, mark) }
	return suite{"Command", 1, withKeys(1, smallBytes), []operation{
		{"get of one key", serial, func(s *subject) action { return ctl("get "+s.key(0), keyMark)(s) }},
		{"get", scan(1), get("", keyMark)},
		{"get --keys-only", scan(1), get("--keys-only", keyMark)},
		{"get --hex", scan(1), get("--hex", hexPrefix)},
		{"get -w fields", scan(1), get("-w fields", keyMark)},
		{"get -w json", scan(1), get("-w json", `"key":`)},
		{"get -w protobuf", scan(1), get("-w protobuf", keyMark)},
		{"snapshot save", scan(1), func(s *subject) action {
			return func(_, _ int) {
				file := scratch("backup.db")
				s.run(s.ctlCommand("snapshot save " + file))
				check(int(must(os.Stat(file)).Size()) > s.items*smallBytes, "the backup is too small")
				must(0, os.Remove(file))
			}
		}},
		{"du", scan(1).oursOnly(), ctlPrinting("du /keys/ -w json", `"keys":%d`)},
		{"dump", scan(1).oursOnly(), ctl("dump /keys/", keyMark)},
		{"ls", scan(1).oursOnly(), utl("ls /keys/ --v3", keyMark)},
		{"ls -l", scan(1).oursOnly(), utl("ls /keys/ --v3 -l", keyMark)},
		{"ls -l -w json", scan(1).oursOnly(), utl("ls /keys/ --v3 -l -w json", `"key"`)},
		{"txn of 1 MB", serial, func(s *subject) action {
			var puts strings.Builder
			for n := 0; n < 100; n++ {
				fmt.Fprintf(&puts, "put large-%d %x\n", n, randomValue(n, 5000))
			}
			return func(_, _ int) {
				command := s.ctlCommand("txn")
				command.Stdin = strings.NewReader("\n" + puts.String() + "\n\n")
				checkMarks(s.run(command), "OK", 100)
			}
		}},
		{"del --prev-kv", once(1), ctl("del /keys/ --prefix --prev-kv", keyMark)},
	}}
}

// historySuite looks back over one recent change of each key.
func historySuite() suite {
	return suite{"History", 1, withChangedKeys(1, smallBytes), []operation{
		{"history", scan(1).oursOnly(), ctl("history /keys/ --prefix --since @PAST", keyMark)},
		{"history -w json", scan(1).oursOnly(), ctl("history /keys/ --prefix --since @PAST -w json", `"key"`)},
		{"diff", scan(1).oursOnly(), ctl("diff /keys/ --from @PAST", keyMark)},
		{"dump --at", scan(1).oursOnly(), ctl("dump /keys/ --at @PAST", keyMark)},
		{"ls --at", scan(1).oursOnly(), utl("ls /keys/ --v3 --at @PAST", keyMark)},
		{"revert", once(1).oursOnly(), revert("/keys/")},
	}}
}
