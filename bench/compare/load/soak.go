package main

import (
	"encoding/json"
	"fmt"
	"log"
	"math"
	"math/rand"
	"sort"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	soakTopics       = 50
	soakPublishers   = 4 * soakTopics
	soakConsumers    = 2 * soakTopics
	keysPerPublisher = 16
	resendEvery      = 100 // one message in so many is published twice
	paddingBytes     = 720 // as Base64 in JSON, this makes a message of about 1 KiB
	dedupWindow      = 30 * time.Second
	intervals        = 20

	// docs/operating/install.md#disk: ten minutes after all is finished, a node may still hold one memory budget of
	// write-ahead log and 1.5 budgets of finished messages.
	diskAtRestMiB = 2.5 * 256
	diskPatience  = 2*dedupWindow + 10*time.Minute
)

type soakMessage struct {
	Key, Number int
	Due         time.Duration
	Padding     []byte
}

type soak struct {
	nsqDriver
	connections                                        [soakPublishers]publisher
	sent                                               [soakPublishers]int
	keys                                               [soakPublishers * keysPerPublisher]keyOrder
	acknowledged, bytes, delivered, repeats, consumers atomic.Int64
	latencies                                          samples
}

func soakTopic(client int) string { return fmt.Sprintf("soak-%d", client%soakTopics) }

func runSoak(o options) {
	s := &soak{nsqDriver: nsqDriver{o}}
	each(soakTopics, setupWidth, func(i int) {
		for _, path := range []string{
			"/topic/configure?dedup_key=json:/Key,json:/Number&order_key=json:/Key&dedup_window=" + dedupWindow.String(),
			"/channel/configure?channel=c&order=on",
		} {
			check(await(func() error { return s.post(i%nodeCount, path+"&topic="+soakTopic(i)) }))
		}
	})
	for i := range s.connections {
		s.connections[i] = must(s.publisher(soakTopic(i), i%nodeCount))
	}
	go each(soakConsumers, soakConsumers, s.comeAndGo)

	probe := time.Duration(math.Min(float64(10*time.Second), float64(o.duration/4)))
	s.publish(probe/4, 0)
	check(await(s.complete))
	highest := metered(o.pids, s.delivered.Load, func() { s.publish(probe, 0) })["rate"]
	check(await(s.complete))
	if highest == 0 {
		log.Fatal("FAILED: nothing was delivered during the search for the highest rate")
	}
	rate := highest / 2
	fmt.Printf("The highest rate is %.0f messages/s. Publishing %.0f messages/s for %s.\n\n", highest, rate, o.duration)

	s.latencies.take()
	before := s.acknowledged.Load()
	wait := background(func() { s.publish(o.duration, time.Duration(soakPublishers/rate*float64(time.Second))) })
	s.watch()
	wait()
	check(await(s.complete))
	fmt.Printf("- All %d acknowledged messages were stored once and delivered in the order of their keys, "+
		"to %d consumers, with %d repeated deliveries.\n", s.acknowledged.Load(), s.consumers.Load(), s.repeats.Load())
	s.awaitDisk()
	if reached := float64(s.acknowledged.Load()-before) / o.duration.Seconds(); reached < 0.95*rate {
		log.Fatalf("FAILED: the publishers reached only %.0f of %.0f messages/s", reached, rate)
	}
}

// publish lets each publisher send one message in each period, but never before the last OK: that keeps a key's order.
func (s *soak) publish(duration, period time.Duration) {
	began := now()
	end := began + duration
	each(soakPublishers, soakPublishers, func(i int) {
		// Shuffled, so that a topic's publishers are not in step.
		for due := began + time.Duration(rand.Float64()*float64(period)); due < end && now() < end; due += period {
			time.Sleep(due - now())
			key, number := i*keysPerPublisher+s.sent[i]%keysPerPublisher, s.sent[i]/keysPerPublisher
			body := must(json.Marshal(soakMessage{key, number, due, randomBody(paddingBytes)}))
			check(s.connections[i].publish(body))
			s.sent[i]++
			s.bytes.Add(int64(len(body)))
			if s.acknowledged.Add(1)%resendEvery == 0 {
				check(s.connections[i].publish(body))
			}
		}
	})
}

// comeAndGo runs one consumer after another, each at a random node for 5 to 25 s, with gaps of up to 1 s.
func (s *soak) comeAndGo(slot int) {
	config := nsq.NewConfig()
	config.MaxInFlight, config.MaxAttempts, config.OutputBufferSize, config.MsgTimeout = 64, 0, -1, 5*time.Second
	for {
		consumer := must(subscribe(s.addrs[rand.Intn(nodeCount)], soakTopic(slot), config, s.receive))
		s.consumers.Add(1)
		time.Sleep(time.Duration(5000+rand.Intn(20000)) * time.Millisecond)
		consumer.Stop()
		<-consumer.StopChan
		time.Sleep(time.Duration(rand.Intn(1000)) * time.Millisecond)
	}
}

func (s *soak) receive(delivery *nsq.Message) {
	var message soakMessage
	check(json.Unmarshal(delivery.Body, &message))
	isNew, err := s.keys[message.Key].receive(message.Number, string(delivery.ID[:]))
	switch {
	case err != nil:
		log.Fatalf("FAILED: key %d of %s: %v", message.Key, soakTopic(message.Key/keysPerPublisher), err)
	case isNew:
		s.latencies.add(now() - message.Due)
		s.delivered.Add(1)
	default:
		s.repeats.Add(1)
	}
}

func (s *soak) complete() error {
	if missing := s.acknowledged.Load() - s.delivered.Load(); missing != 0 {
		return fmt.Errorf("FAILED: %d acknowledged messages were not delivered", missing)
	}
	return nil
}

// watch prints a line for each interval, and the trend. The trend skips the first quarter, in which the buffers fill.
func (s *soak) watch() {
	fmt.Println("| seconds | deliveries/s | p50, ms | p99, ms | memory of three nodes, MiB | fullest disk, MiB |")
	fmt.Println("|---|---|---|---|---|---|")
	var memory, p50, p99 [intervals]float64
	began := now()
	for i := range memory {
		end := s.duration * time.Duration(i+1) / intervals
		result := metered(s.pids, s.delivered.Load, func() { time.Sleep(began + end - now()) })
		memory[i] = result["rss_mib"]
		p50[i], p99[i] = s.latencies.take()
		fmt.Printf("| %g | %.0f | %.1f | %.1f | %.0f | %.0f |\n",
			end.Seconds(), result["rate"], p50[i], p99[i], memory[i], diskMiB(s.dirs))
	}
	median := func(values []float64) float64 { sort.Float64s(values); return values[len(values)/2] }
	trend := func(all [intervals]float64) float64 {
		return median(all[intervals*3/4:]) / median(all[intervals/4:intervals/2])
	}
	fmt.Printf("\n- Medians of the last quarter, divided by those of the second: memory %.2f, p50 %.2f, p99 %.2f.\n",
		trend(memory), trend(p50), trend(p99))
}

func (s *soak) awaitDisk() {
	began, written, held := now(), float64(s.bytes.Load())/mib, diskMiB(s.dirs)
	for ; held > diskAtRestMiB; held = diskMiB(s.dirs) {
		if now()-began > diskPatience {
			log.Fatalf("FAILED: a node holds %.0f MiB after %s, and may keep %.0f", held, diskPatience, diskAtRestMiB)
		}
		time.Sleep(time.Second)
	}
	verdict := "The disk space came back"
	if written <= diskAtRestMiB {
		verdict = "NOT SHOWN that disk space comes back, because too little was written"
	}
	fmt.Printf("- %s: each node stored %.0f MiB of bodies, may keep %.0f MiB, and holds at most %.0f MiB %.0f s after "+
		"the last delivery.\n", verdict, written, diskAtRestMiB, held, (now() - began).Seconds())
}
