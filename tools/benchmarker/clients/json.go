package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"time"
)

// A jsonClient uses the JSON gateway of one member, and moves to the next after a failure.
type jsonClient struct {
	addresses []string
	moves     atomic.Int64
}

type object map[string]any

// A reply has the fields that we need of all responses. Streams wrap theirs in `result`.
type reply struct {
	ID     string
	Error  any
	Result struct {
		TTL      int64 `json:",string"`
		Canceled bool
		Events   []struct {
			Kv struct {
				Revision int64 `json:"mod_revision,string"`
				Value    []byte
			}
		}
	}
}

func newJSONClient(addresses []string) library { return &jsonClient{addresses: addresses} }

// post passes each message of the response to `consume`.
func (c *jsonClient) post(ctx context.Context, path string, body object, consume func(reply)) (err error) {
	moves := c.moves.Load()
	defer func() {
		if err != nil {
			// Requests that fail together move the client only once.
			c.moves.CompareAndSwap(moves, moves+1)
		}
	}()
	url := "http://" + c.addresses[int(moves)%len(c.addresses)] + "/v3/" + path
	response, err := http.DefaultClient.Do(must(http.NewRequestWithContext(ctx, "POST", url, bytes.NewReader(must(json.Marshal(body))))))
	if err != nil {
		return err
	}
	defer response.Body.Close()
	for decoder, count := json.NewDecoder(response.Body), 0; ; count++ {
		var r reply
		if err := decoder.Decode(&r); err == io.EOF && count > 0 {
			return nil
		} else if err != nil {
			return err
		} else if response.StatusCode != http.StatusOK || r.Error != nil || r.Result.Canceled {
			return fmt.Errorf("%s: %v", response.Status, r.Error)
		}
		consume(r)
	}
}

func (c *jsonClient) put(ctx context.Context, key, value string) error {
	return c.post(ctx, "kv/put", object{"key": []byte(key), "value": []byte(value)}, func(reply) {})
}

func (c *jsonClient) read(ctx context.Context, key string) error {
	return c.post(ctx, "kv/range", object{"key": []byte(key)}, func(reply) {})
}

func (c *jsonClient) watch(from int64, deliver func(int64, []byte)) error {
	creation := object{"key": []byte(prefix), "range_end": []byte(prefixEnd), "start_revision": from}
	return c.post(context.Background(), "watch", object{"create_request": creation}, func(r reply) {
		for _, event := range r.Result.Events {
			deliver(event.Kv.Revision, event.Kv.Value)
		}
	})
}

// keepLease renews and retries as often as clientv3.
func (c *jsonClient) keepLease(ttl time.Duration, renewed func()) {
	lease := object{}
	must(0, c.post(context.Background(), "lease/grant", object{"TTL": ttl.Seconds()}, func(r reply) { lease["ID"] = r.ID }))
	for {
		var left int64
		ctx, cancel := context.WithTimeout(context.Background(), ttl/3)
		err := c.post(ctx, "lease/keepalive", lease, func(r reply) { left = r.Result.TTL })
		cancel()
		if left > 0 {
			renewed()
			time.Sleep(ttl / 3)
		} else if err != nil {
			fmt.Println(now(), "note", now(), "a renewal has failed:", err)
			time.Sleep(500 * time.Millisecond)
		} else {
			return
		}
	}
}
