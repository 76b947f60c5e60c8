// Producers and consumers at all nodes in one process, which checks each delivery at once and keeps no journal.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	producersPerTopic = 4
	keysPerProducer   = 2500
	entriesPerBatch   = 500
	// Producers wait beyond it, so that the faults meet the consumers too.
	backlogMax = 200_000
	// Longer than a sick node needs to go out of service, and its messages to time out.
	stallMax = 3 * time.Minute
)

// An entry's key is its order key. Key and number together are its dedup key.
type entry struct {
	Key    int `json:"key"`
	Number int `json:"number"`
}

type keyState struct {
	next   int
	lastID string
}

type marathon struct {
	addresses    []string
	begun        atomic.Int64
	acknowledged atomic.Int64
	delivered    atomic.Int64
	lock         sync.Mutex
	keys         []keyState
	repeats      int
}

func runMarathon() {
	topics := strings.Split(*topic, ",")
	producerCount := len(topics) * producersPerTopic
	m := &marathon{addresses: strings.Split(*address, ","), keys: make([]keyState, producerCount*keysPerProducer)}
	for _, name := range topics {
		for _, node := range m.addresses {
			m.consume(name, node)
		}
	}
	for producer := 0; producer < producerCount; producer++ {
		go m.produce(producer, topics[producer%len(topics)])
	}
	m.awaitEnd()
	m.lock.Lock()
	defer m.lock.Unlock()
	fmt.Printf("%d messages acknowledged and delivered in order, %d deliveries repeated\n", m.delivered.Load(), m.repeats)
}

func (m *marathon) awaitEnd() {
	var seen int64
	movedAt := time.Now()
	for seen < int64(*count) || seen != m.acknowledged.Load() {
		time.Sleep(100 * time.Millisecond)
		if delivered := m.delivered.Load(); delivered > seen {
			seen = delivered
			movedAt = time.Now()
		}
		if time.Since(movedAt) > stallMax {
			log.Fatalf("lost or stuck: %d messages are acknowledged, and %d delivered", m.acknowledged.Load(), seen)
		}
	}
}

// produce sends each batch until a node acknowledges it, and only then the next.
func (m *marathon) produce(producer int, topic string) {
	var connections []*nsq.Producer
	for _, node := range m.addresses {
		connection, err := nsq.NewProducer(node, nsq.NewConfig())
		must(err)
		connections = append(connections, connection)
	}
	place := producer
	for sent := 0; m.begun.Add(entriesPerBatch) <= int64(*count); sent += entriesPerBatch {
		batch := make([][]byte, entriesPerBatch)
		for index := range batch {
			serial := sent + index
			body, err := json.Marshal(entry{producer*keysPerProducer + serial%keysPerProducer, serial / keysPerProducer})
			must(err)
			batch[index] = body
		}
		retry(func() error {
			place++
			return connections[place%len(connections)].MultiPublish(topic, batch)
		})
		m.acknowledged.Add(entriesPerBatch)
		for m.acknowledged.Load()-m.delivered.Load() > backlogMax {
			time.Sleep(10 * time.Millisecond)
		}
	}
}

func (m *marathon) consume(topic, node string) {
	config := patientConfig(2500)
	config.MsgTimeout = 20 * time.Second
	consumer, err := nsq.NewConsumer(topic, *channel, config)
	must(err)
	consumer.AddHandler(nsq.HandlerFunc(m.receive))
	retry(func() error { return consumer.ConnectToNSQD(node) })
}

// receive allows a repeated delivery, which has its old id. Ids ascend, so a second stored copy has a higher id.
func (m *marathon) receive(message *nsq.Message) error {
	var received entry
	must(json.Unmarshal(message.Body, &received))
	id := string(message.ID[:])
	m.lock.Lock()
	defer m.lock.Unlock()
	key := &m.keys[received.Key]
	switch {
	case received.Number > key.next:
		log.Fatalf("lost or reordered: %+v is delivered before number %d", received, key.next)
	case received.Number == key.next:
		*key = keyState{next: key.next + 1, lastID: id}
		m.delivered.Add(1)
	case id > key.lastID:
		log.Fatalf("doubled: %+v is stored again, with id %s", received, id)
	default:
		m.repeats++
	}
	return nil
}
