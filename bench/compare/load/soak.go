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
	intervals        = 20
	idleMin          = 0.3 // of the cores; with less, latency shows the machine's speed and not the nodes' age
)

type soakMessage struct {
	Key, Number int
	Sent        time.Duration
	Invoice     json.RawMessage
}

type soak struct {
	nsqDriver
	pool                                               invoicePool
	connections                                        [soakPublishers]publisher
	sent                                               [soakPublishers]int
	keys                                               [soakPublishers * keysPerPublisher]keyOrder
	acknowledged, bytes, delivered, repeats, consumers atomic.Int64
	skipped                                            atomic.Int64
	latencies                                          samples
}

func soakTopic(client int) string { return fmt.Sprintf("soak-%d", client%soakTopics) }

func runSoak(o options) {
	o.billing, o.invoices = true, "soak"
	s := &soak{nsqDriver: nsqDriver{o}, pool: readInvoices(soakTopics)}
	each(soakTopics, setupWidth, func(i int) {
		check(await(func() error { return s.create(soakTopic(i), i%nodeCount) }))
	})
	for i := range s.connections {
		s.connections[i] = must(s.publisher(soakTopic(i), i%nodeCount))
	}
	go each(soakConsumers, soakConsumers, s.comeAndGo)

	rate := float64(o.rate)
	if rate == 0 {
		rate = s.chooseRate()
	} else {
		fmt.Printf("Publishing %.0f messages/s for %s.\n\n", rate, o.duration)
	}
	s.skipped.Store(0)
	s.latencies.take()
	before := s.acknowledged.Load()
	wait := background(func() { s.publish(o.duration, rate) })
	s.watch()
	wait()
	check(await(s.complete))
	fmt.Printf("- All %d acknowledged messages were stored once and delivered in the order of their keys, "+
		"to %d consumers, with %d repeated deliveries.\n", s.acknowledged.Load(), s.consumers.Load(), s.repeats.Load())
	fmt.Printf("- Each node keeps %d MiB of bodies in at most %.0f MiB, its write-ahead log included.\n",
		s.bytes.Load()/mib, diskMiB(s.dirs))
	if reached := float64(s.acknowledged.Load()-before) / o.duration.Seconds(); reached < 0.95*rate {
		log.Fatalf("FAILED: the publishers reached only %.0f of %.0f messages/s", reached, rate)
	}
}

// chooseRate lowers the rate until the cores have time to spare. Half of the highest rate can still saturate them,
// because fewer messages then share an entry.
func (s *soak) chooseRate() float64 {
	length := time.Duration(math.Min(float64(10*time.Second), float64(s.duration/4)))
	probe := func(length time.Duration, rate float64) figures {
		return metered(s.pids, s.delivered.Load, func() { s.publish(length, rate); check(await(s.complete)) })
	}
	probe(length/4, math.Inf(1))
	highest := probe(length, math.Inf(1))["rate"]
	for rate := highest / 2; rate > highest/50; rate *= 0.8 {
		before := readCoreTimes()
		probe(length, rate)
		if share := readCoreTimes().idleSince(before); share >= idleMin {
			fmt.Printf("The highest rate is %.0f messages/s. Publishing %.0f messages/s, which leaves the cores "+
				"%.0f %% idle, for %s.\n\n", highest, rate, 100*share, s.duration)
			return rate
		}
	}
	log.Fatalf("FAILED: no rate leaves the cores %.0f %% idle", 100*idleMin)
	return 0
}

// nextTurn gives the time of a publisher's next message, and skips the turns whose whole period has passed. Making up
// for them would run the nodes at their highest rate long after a stall. Whole periods keep the publishers out of step.
func nextTurn(last, period, answered time.Duration) (due time.Duration, skipped int64) {
	due = last + period
	if period == 0 || answered < due {
		return due, 0
	}
	missed := (answered - due) / period
	return due + missed*period, int64(missed)
}

// publish lets each publisher send one message in each period, but never before the last OK: that keeps a key's order.
func (s *soak) publish(duration time.Duration, rate float64) {
	began, period := now(), time.Duration(soakPublishers/rate*float64(time.Second))
	end := began + duration
	each(soakPublishers, soakPublishers, func(i int) {
		// Shuffled, so that a topic's publishers are not in step.
		due := began + time.Duration(rand.Float64()*float64(period))
		for due < end && now() < end {
			time.Sleep(due - now())
			key, number := i*keysPerPublisher+s.sent[i]%keysPerPublisher, s.sent[i]/keysPerPublisher
			body := must(json.Marshal(soakMessage{key, number, now(), s.pool.next(i%soakTopics, rand.Intn(customers))}))
			check(s.connections[i].publish(body))
			s.sent[i]++
			s.bytes.Add(int64(len(body)))
			if s.acknowledged.Add(1)%resendEvery == 0 {
				check(s.connections[i].publish(body))
			}
			next, skipped := nextTurn(due, period, now())
			s.skipped.Add(skipped)
			due = next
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
		s.latencies.add(now() - message.Sent)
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
// Latency counts from the publish, so a stall shows in few samples. The skipped messages show its whole length.
func (s *soak) watch() {
	fmt.Println("| seconds | deliveries/s | p50, ms | p99, ms | memory of three nodes, MiB | fullest disk, MiB |",
		"idle, % | skipped messages |")
	fmt.Println("|---|---|---|---|---|---|---|---|")
	var memory, p50, p99 [intervals]float64
	began := now()
	for i := range memory {
		end := s.duration * time.Duration(i+1) / intervals
		before := readCoreTimes()
		result := metered(s.pids, s.delivered.Load, func() { time.Sleep(began + end - now()) })
		idle := readCoreTimes().idleSince(before)
		memory[i] = result["rss_mib"]
		p50[i], p99[i] = s.latencies.take()
		fmt.Printf("| %g | %.0f | %.1f | %.1f | %.0f | %.0f | %.0f | %d |\n",
			end.Seconds(), result["rate"], p50[i], p99[i], memory[i], diskMiB(s.dirs), 100*idle, s.skipped.Swap(0))
	}
	median := func(values []float64) float64 { sort.Float64s(values); return values[len(values)/2] }
	trend := func(all [intervals]float64) float64 {
		return median(all[intervals*3/4:]) / median(all[intervals/4:intervals/2])
	}
	fmt.Printf("\n- Medians of the last quarter, divided by those of the second: memory %.2f, p50 %.2f, p99 %.2f.\n",
		trend(memory), trend(p50), trend(p99))
}
