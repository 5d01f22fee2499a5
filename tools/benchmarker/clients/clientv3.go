package main

import (
	"context"
	"time"

	"go.etcd.io/etcd/clientv3"
)

// A goClient is etcd's own library. As in kube-apiserver, it pings after 30 s and its watch requires a leader.
type goClient struct {
	*clientv3.Client
	watchWorks, leaseWorks func()
}

func newGoClient(addresses []string) library {
	settings := clientv3.Config{Endpoints: addresses[:1], DialKeepAliveTime: 30 * time.Second, DialKeepAliveTimeout: 10 * time.Second}
	client := must(clientv3.New(settings))
	watching, watchWorks := context.WithCancel(context.Background())
	renewing, leaseWorks := context.WithCancel(context.Background())
	// With all addresses from the start, chance would decide whether the fault hits the two streams.
	go func() {
		<-watching.Done()
		<-renewing.Done()
		client.SetEndpoints(addresses...)
	}()
	return goClient{client, watchWorks, leaseWorks}
}

func (c goClient) put(ctx context.Context, key, value string) error {
	_, err := c.Put(ctx, key, value)
	return err
}

func (c goClient) read(ctx context.Context, key string) error {
	_, err := c.Get(ctx, key)
	return err
}

func (c goClient) watch(from int64, deliver func(int64, []byte)) (err error) {
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(context.Background()))
	defer cancel()
	for response := range c.Watch(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(from)) {
		for _, event := range response.Events {
			c.watchWorks()
			deliver(event.Kv.ModRevision, event.Kv.Value)
		}
		err = response.Err()
	}
	return err
}

func (c goClient) keepLease(ttl time.Duration, renewed func()) {
	lease := must(c.Grant(context.Background(), int64(ttl.Seconds())))
	for range must(c.KeepAlive(context.Background(), lease.ID)) {
		c.leaseWorks()
		renewed()
	}
}
