// A client of tools/bad-days: client clientv3|json|ctl NAME ADDRESS,... INTERVAL DEADLINE TTL
//
// The last three are seconds. It runs until it is killed, and prints a line "NOW KIND BEGAN [DETAIL]" for each event:
//
//	put, read   a request has succeeded
//	error       a put or a read has failed
//	watch       the watch has delivered a put of any client; its value says when that put began
//	renewed     the lease has been renewed
//	expired     the lease is lost
//	note        anything else, for the reader of the log
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"
)

const prefix, prefixEnd = "/clients/", "/clients0"

// A library is a way to reach the cluster.
type library interface {
	put(ctx context.Context, key, value string) error
	read(ctx context.Context, key string) error
	// watch returns when the library gives up the watch.
	watch(from int64, deliver func(revision int64, value []byte)) error
	// keepLease returns when the lease is lost.
	keepLease(ttl time.Duration, renewed func())
}

func now() string { return time.Now().UTC().Format("2006-01-02T15:04:05.000Z") }

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	seconds := func(argument int) time.Duration { return must(time.ParseDuration(os.Args[argument] + "s")) }
	key, addresses, interval, deadline, ttl := prefix+os.Args[2], strings.Split(os.Args[3], ","), seconds(4), seconds(5), seconds(6)
	cluster := map[string]func([]string) library{"clientv3": newGoClient, "json": newJSONClient, "ctl": newCtlClient}[os.Args[1]](addresses)
	go func() {
		cluster.keepLease(ttl, func() { fmt.Println(now(), "renewed", now()) })
		fmt.Println(now(), "expired", now())
	}()
	go func() {
		for next := int64(1); ; time.Sleep(interval) {
			err := cluster.watch(next, func(revision int64, value []byte) {
				next = revision + 1
				fmt.Println(now(), "watch", string(value))
			})
			fmt.Println(now(), "note", now(), "the watch has ended:", err)
		}
	}()
	request := func(kind string, send func(context.Context) error) {
		ctx, cancel := context.WithTimeout(context.Background(), deadline)
		defer cancel()
		began := now()
		if err := send(ctx); err != nil {
			fmt.Println(now(), "error", began, kind, err)
		} else {
			fmt.Println(now(), kind, began)
		}
	}
	for ticks := time.Tick(interval / 2); ; <-ticks {
		go request("put", func(ctx context.Context) error { return cluster.put(ctx, key, now()) })
		<-ticks
		go request("read", func(ctx context.Context) error { return cluster.read(ctx, key) })
	}
}
