package main

import (
	"bufio"
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"math/rand"
	"net/http"
	"strconv"
)

// A v2Client is one HTTP/1.1 connection.
type v2Client struct {
	socket *tls.Conn
	input  *bufio.Reader
	body   bytes.Buffer
}

func dialV2(m *member) *v2Client {
	socket := must(tls.Dial("tcp", m.httpAddress, sharedIdentity))
	return &v2Client{socket: socket, input: bufio.NewReader(socket)}
}

func (c *v2Client) send(method, path, form string) io.Reader {
	must(fmt.Fprintf(c.socket, "%s /v2/keys/%s HTTP/1.1\r\nHost: %s\r\nContent-Type: application/x-www-form-urlencoded\r\n"+
		"Content-Length: %d\r\n\r\n%s", method, path, serverHost, len(form), form))
	response := must(http.ReadResponse(c.input, nil))
	check(response.StatusCode < 300, "%s %s: %s", method, path, response.Status)
	return response.Body
}

// expect makes a request whose response must contain `text` exactly `count` times.
func (c *v2Client) expect(method, path, form, text string, count int) {
	c.body.Reset()
	must(c.body.ReadFrom(c.send(method, path, form)))
	check(bytes.Count(c.body.Bytes(), []byte(text)) == count, "%s %s: wrong response: %.100s", method, path, &c.body)
}

func v2Value(n int) string { return fmt.Sprintf("%x", randomValue(n, smallBytes/2)) }

type v2Clients [manyClients]*v2Client

func connectV2(c cluster) *v2Clients {
	var clients v2Clients
	for i := range clients {
		clients[i] = dialV2(c[i%len(c)])
	}
	return &clients
}

func (c *v2Clients) set(client int, path, value string) {
	c[client].expect("PUT", path, "value="+value, `"value":"`+value+`"`, 1)
}

// create writes a new key in one of 1,000 directories.
func (c *v2Clients) create(client int) {
	n := rand.Int()
	c.set(client, fmt.Sprintf("new/%d/%x", n%1000, n), v2Value(n))
}

func measureV2(c cluster, f figures) {
	clients := connectV2(c)
	each(manyClients, namespaceKeys, func(client, n int) { clients.set(client, fmt.Sprint("read/", n), v2Value(n)) })
	f.addRate("v2-get", c, manyClients, *duration, func(client int) {
		n := rand.Intn(namespaceKeys)
		clients[client].expect("GET", fmt.Sprint("read/", n), "", v2Value(n), 1)
	})
	f.addRate("v2-list", c, 16, *duration, func(client int) { clients[client].expect("GET", "read", "", `value":`, namespaceKeys) })
	f.addRate("v2-put", c, manyClients, *duration, clients.create)
	f["v2-watch"] = fanOut(func(_ int, deliver func(int)) {
		events := json.NewDecoder(dialV2(c[0]).send("GET", "watched?wait=true&stream=true", ""))
		go func() {
			for {
				var event struct{ Node struct{ Value string } }
				must(0, events.Decode(&event))
				deliver(must(strconv.Atoi(event.Node.Value)))
			}
		}()
	}, func(value int) { clients.set(0, "watched", strconv.Itoa(value)) })
}
