package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"
)

// A ctlClient runs the program that $CTL names, etcdctl or etclitectl, with its default timeouts.
type ctlClient struct{ endpoints string }

func newCtlClient(addresses []string) library { return ctlClient{strings.Join(addresses, ",")} }

func (c ctlClient) command(ctx context.Context, arguments ...string) *exec.Cmd {
	command := exec.CommandContext(ctx, os.Getenv("CTL"), append([]string{"--endpoints", c.endpoints}, arguments...)...)
	command.Stderr = os.Stderr
	return command
}

// start returns the output of a command that runs until it fails.
func (c ctlClient) start(arguments ...string) (*exec.Cmd, io.Reader) {
	command := c.command(context.Background(), arguments...)
	output := must(command.StdoutPipe())
	must(0, command.Start())
	return command, output
}

func (c ctlClient) put(ctx context.Context, key, value string) error {
	return c.command(ctx, "put", key, value).Run()
}

func (c ctlClient) read(ctx context.Context, key string) error {
	return c.command(ctx, "get", key).Run()
}

func (c ctlClient) watch(from int64, deliver func(int64, []byte)) error {
	command, output := c.start("watch", "--prefix", prefix, "--rev", fmt.Sprint(from), "--write-out", "json")
	for decoder := json.NewDecoder(output); ; {
		var response struct {
			Events []struct {
				Kv struct {
					Revision int64 `json:"mod_revision"`
					Value    []byte
				}
			}
		}
		if err := decoder.Decode(&response); err != nil {
			command.Process.Kill()
			return fmt.Errorf("%v, %v", err, command.Wait())
		}
		for _, event := range response.Events {
			deliver(event.Kv.Revision, event.Kv.Value)
		}
	}
}

// keepLease holds a lock. The command shows no renewals, so the lock counts as held until the command ends or its key is gone.
func (c ctlClient) keepLease(ttl time.Duration, renewed func()) {
	command, output := c.start("lock", fmt.Sprint("/locks/", os.Getpid()), "--ttl", fmt.Sprint(ttl.Seconds()))
	key := strings.TrimSpace(must(bufio.NewReader(output).ReadString('\n')))
	holding, lost := context.WithCancel(context.Background())
	go func() {
		command.Wait()
		lost()
	}()
	for ; holding.Err() == nil; time.Sleep(ttl / 5) {
		renewed()
		go func() {
			if found, err := c.command(holding, "get", key).Output(); err == nil && !bytes.Contains(found, []byte(key)) {
				lost()
			}
		}()
	}
}
