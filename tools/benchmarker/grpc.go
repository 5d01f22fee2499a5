package main

// Just enough gRPC and protobuf, on the standard library. Unlike a gRPC library, it can discard a large response as it
// arrives, which leaves the machine to the servers.

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
)

// A message is an encoded protobuf message.
type message []byte

// encode returns a message with the fields 1, 2 and so on. It skips a field that is nil.
func encode(fields ...any) (m message) {
	for i, field := range fields {
		tag := uint64(i+1) << 3
		switch value := field.(type) {
		case int:
			m = binary.AppendUvarint(binary.AppendUvarint(m, tag), uint64(value))
		case message:
			m = append(binary.AppendUvarint(binary.AppendUvarint(m, tag|2), uint64(len(value))), value...)
		case string:
			m = append(binary.AppendUvarint(binary.AppendUvarint(m, tag|2), uint64(len(value))), value...)
		}
	}
	return m
}

// option returns a message with only the given field.
func option(field int, value any) message { return encode(append(make([]any, field-1), value)...) }

// with returns a message that also has the fields of the others.
func (m message) with(others ...message) message {
	m = m[:len(m):len(m)]
	for _, other := range others {
		m = append(m, other...)
	}
	return m
}

// each visits the occurrences of a field. etcd's messages have only varints and length-delimited fields.
func (m message) each(field uint64, visit func(number int, content message)) {
	for len(m) > 0 {
		tag, tagBytes := binary.Uvarint(m)
		number, numberBytes := binary.Uvarint(m[tagBytes:])
		m = m[tagBytes+numberBytes:]
		var content message
		if tag&7 == 2 {
			content, m = m[:number], m[number:]
		}
		if tag>>3 == field {
			visit(int(number), content)
		}
	}
}

func (m message) number(field uint64) (result int) {
	m.each(field, func(number int, _ message) { result = number })
	return result
}

func (m message) child(field uint64) (result message) {
	m.each(field, func(_ int, content message) { result = content })
	return result
}

func (m message) count(field uint64) (result int) {
	m.each(field, func(int, message) { result++ })
	return result
}

// revision returns the revision in a response's header.
func (m message) revision() int { return m.child(1).number(3) }

func (m message) framed() []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(m))), m...)
}

// A connection is one HTTP/2 connection to a member. It is opened on demand.
type connection struct {
	url       string
	transport *http.Transport
}

func newConnection(url string, identity *tls.Config, source net.IP) connection {
	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: source}, KeepAlive: -1}
	return connection{url, &http.Transport{
		TLSClientConfig: identity.Clone(), DialContext: dialer.DialContext, ForceAttemptHTTP2: true, MaxConnsPerHost: 1,
		DisableCompression: true,
	}}
}

// exchange makes a call. `read` must consume the given number of bytes for each response message.
func (c connection) exchange(method string, body io.Reader, read func(io.Reader, int) error) error {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	if !strings.Contains(method, ".") {
		method = "etcdserverpb." + method
	}
	request := must(http.NewRequestWithContext(ctx, "POST", c.url+"/"+method, body))
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Te": {"trailers"}}
	response, err := c.transport.RoundTrip(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for prefix := make([]byte, 5); err == nil; {
		if _, err = io.ReadFull(response.Body, prefix); err == nil {
			err = read(response.Body, int(binary.BigEndian.Uint32(prefix[1:])))
		}
	}
	if err != io.EOF {
		return err
	}
	field := func(name string) string { return response.Header.Get(name) + response.Trailer.Get(name) }
	if field("Grpc-Status") != "0" {
		return fmt.Errorf("%s: status %s: %s", method, field("Grpc-Status"), field("Grpc-Message"))
	}
	return nil
}

func buffered(consume func(message) error) func(io.Reader, int) error {
	return func(input io.Reader, size int) error {
		m := make(message, size)
		if _, err := io.ReadFull(input, m); err != nil {
			return err
		}
		return consume(m)
	}
}

func (c connection) call(method string, request message) (response message, err error) {
	err = c.exchange(method, bytes.NewReader(request.framed()), buffered(func(m message) error {
		response = m
		return nil
	}))
	return response, err
}

// responseSize makes a call and discards its responses.
func (c connection) responseSize(method string, request message) (size int64, err error) {
	err = c.exchange(method, bytes.NewReader(request.framed()), func(input io.Reader, expected int) error {
		count, err := io.CopyN(io.Discard, input, int64(expected))
		size += count
		return err
	})
	return size, err
}

// stream runs a call that should never end, so it always returns an error.
func (c connection) stream(method string, produce func(io.Writer), consume func(message) error) error {
	body, requests := io.Pipe()
	defer body.Close()
	go produce(requests)
	if err := c.exchange(method, body, buffered(consume)); err != nil {
		return err
	}
	return fmt.Errorf("%s: the stream ended", method)
}
