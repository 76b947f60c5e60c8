package main

import (
	"context"
	"sync"

	"nsquorum.invalid/nsquorum"
)

const (
	// workerPlaces is the concurrency that docs/clients.md shows.
	workerPlaces = 8
	// Each call takes a connection, and the library keeps this many idle ones. More would measure TLS handshakes.
	callsMax = 256
)

// libraryDriver publishes and consumes invoices through nsquorum's library for Go, which is told no leader.
type libraryDriver struct {
	nsqDriver
	publishing, consuming *nsquorum.Client
	calls                 chan struct{}
}

func newLibraryDriver(o options) *libraryDriver {
	var servers []string
	for _, addr := range o.httpAddrs {
		servers = append(servers, o.scheme()+addr)
	}
	client := func(token string) *nsquorum.Client {
		return must(nsquorum.NewClient(nsquorum.Config{Servers: servers, Token: token, CAFile: o.ca}))
	}
	return &libraryDriver{nsqDriver{o}, client(o.publisherToken), client(o.consumerToken), make(chan struct{}, callsMax)}
}

type libraryPublisher struct {
	*libraryDriver
	topic string
	// Has a channel for each customer with a call under way, which the customer's latest call closes.
	latest map[string]chan struct{}
	lock   sync.Mutex
}

func (d *libraryDriver) publisher(topic string, _ int) (publisher, error) {
	return &libraryPublisher{libraryDriver: d, topic: topic, latest: map[string]chan struct{}{}}, nil
}

func (p *libraryPublisher) publish(body []byte) error {
	p.calls <- struct{}{}
	defer func() { <-p.calls }()
	_, err := p.publishing.Publish(context.Background(), p.topic, body, nil)
	return err
}

func (p *libraryPublisher) batch(bodies [][]byte) error {
	_, err := p.publishing.PublishBatch(context.Background(), p.topic, bodies, nil)
	return err
}

// start lets a customer's calls follow each other, because concurrent calls have no order.
func (p *libraryPublisher) start(body []byte) func() error {
	customer, done := string(customerOf(body)), make(chan struct{})
	p.lock.Lock()
	before := p.latest[customer]
	p.latest[customer] = done
	p.lock.Unlock()
	var err error
	go func() {
		if before != nil {
			<-before
		}
		err = p.publish(body)
		close(done)
		p.lock.Lock()
		defer p.lock.Unlock()
		if p.latest[customer] == done {
			delete(p.latest, customer)
		}
	}()
	return func() error { <-done; return err }
}

func (d *libraryDriver) consume(topic string, _ int, handle func([]byte)) (func(), error) {
	handler := func(_ context.Context, m *nsquorum.Message) error { handle(m.Body); return nil }
	worker := d.consuming.Worker(topic, "c", handler, &nsquorum.WorkerOptions{Concurrency: workerPlaces})
	return func() { check(worker.Close(context.Background())) }, worker.Start(context.Background())
}
