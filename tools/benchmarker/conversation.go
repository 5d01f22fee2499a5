package main

import (
	"errors"
	"io"
	"sync/atomic"
)

// A conversation is a gRPC stream in both directions. The run fails if the server ends it.
type conversation struct {
	requests  *io.PipeWriter
	responses chan message
	isClosed  atomic.Bool
}

func (c connection) converse(method string) *conversation {
	v, requests := &conversation{responses: make(chan message, 1024)}, make(chan io.Writer)
	go func() {
		err := c.stream(method, func(w io.Writer) { requests <- w }, func(response message) error {
			v.responses <- response
			return nil
		})
		check(v.isClosed.Load(), "%v", err)
	}()
	v.requests = (<-requests).(*io.PipeWriter)
	return v
}

// ask sends a request and returns the next response.
func (v *conversation) ask(request message) message {
	must(v.requests.Write(request.framed()))
	return <-v.responses
}

// askMany sends requests without waiting, and expects one response for each.
func (v *conversation) askMany(count int, request func(n int) message, isRight func(response message) bool) {
	var requests []byte
	for n := 0; n < count; n++ {
		requests = append(requests, request(n).framed()...)
	}
	go v.requests.Write(requests) // The server may stop reading while its responses are unread.
	for n := 0; n < count; n++ {
		response := <-v.responses
		check(isRight(response), "wrong response on a stream: %.100q", response)
	}
}

func (v *conversation) close() {
	check(len(v.responses) == 0, "a stream has %d unexpected responses", len(v.responses))
	v.isClosed.Store(true)
	v.requests.CloseWithError(errors.New("closed"))
}
