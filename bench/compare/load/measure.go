package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"log"
	"math/rand"
	"os"
	"sort"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"
)

// setupWidth is the number of topics or connections that are set up at a time.
const setupWidth = 16

// A load is one measurement's connections and counts.
type load struct {
	options
	driver      driver
	names       []string
	leaders     map[string]int
	connections []publisher
	published   atomic.Int64
	ledger      ledger
	latencies   samples
	answers     samples // the time until OK, where latencies has the time until delivery
	pool        invoicePool
	bodyBytes   atomic.Int64
}

func newLoad(d driver, o options) *load {
	l := &load{options: o, driver: d, names: make([]string, o.topics), connections: make([]publisher, o.publishers)}
	l.ledger.run = uint64(epoch.UnixNano())
	if o.invoices != "" {
		l.pool = readInvoices(o.topics)
	}
	each(o.topics, setupWidth, func(i int) {
		l.names[i] = fmt.Sprintf("%s-%d", o.topic, i)
		if !o.topicsExist {
			check(await(func() error { return d.create(l.names[i], i%len(o.addrs)) }))
		}
	})
	l.leaders = l.locate()
	each(o.publishers, setupWidth, func(i int) {
		topic := l.names[i%o.topics]
		l.connections[i] = must(d.publisher(topic, l.leaders[topic]))
	})
	return l
}

func measure(d driver, o options) (result figures) {
	l := newLoad(d, o)
	switch {
	case o.rate > 0:
		result = l.measureDelivery()
	case o.backlog > 0:
		result = l.measureDrain()
	case o.invoices != "":
		result = l.measureInvoices()
	default:
		result = l.measurePublishing()
	}
	for topic, leader := range l.locate() {
		if leader != l.leaders[topic] {
			result["leaders_moved"]++
		}
	}
	if o.defaults && result["leaders_moved"] > 0 {
		log.Fatal("the leader changed, so the figures are neither a leader's nor a follower's")
	}
	return result
}

func (l *load) locate() (leaders map[string]int) {
	check(await(func() (err error) { leaders, err = l.driver.locate(l.names); return err }))
	return leaders
}

// message makes a publisher's next body, and enters it in the ledger.
func (l *load) message(publisher int, due time.Duration) []byte {
	if l.invoices == "" {
		return l.ledger.stamp(randomBody(l.size), due, 0)
	}
	topic, customer := publisher%l.topics, l.randomCustomer(publisher)
	body := l.pool.next(topic, customer)
	l.ledger.stamp(numberOf(body), due, topic*customers+customer)
	l.bodyBytes.Add(int64(len(body)))
	return body
}

// connect publishes once on each connection, because some clients connect only then.
func (l *load) connect() {
	each(l.publishers, setupWidth, func(i int) {
		check(l.connections[i].publish(l.message(i, 0)))
		l.published.Add(1)
	})
}

func (l *load) stored() int64 {
	var sum atomic.Int64
	leaders := l.locate()
	each(l.topics, setupWidth, func(i int) {
		check(await(func() error {
			count, err := l.driver.stored(l.names[i], leaders[l.names[i]])
			if err == nil {
				sum.Add(count)
			}
			return err
		}))
	})
	return sum.Load()
}

func (l *load) consume() (stop func()) {
	stops := make([]func(), l.topics)
	each(l.topics, setupWidth, func(i int) {
		stops[i] = must(l.driver.consume(l.names[i], l.leaders[l.names[i]], func(body []byte) {
			if l.invoices != "" {
				body = numberOf(body)
			}
			if due, isNew := l.ledger.receive(body); isNew && due > 0 {
				l.latencies.add(now() - due)
			}
		}))
	})
	return func() { each(l.topics, setupWidth, func(i int) { stops[i]() }) }
}

// counted adds nsquorum's own counts for each message. They include the warm-up, because reading them under load would
// delay messages.
func (l *load) counted(work func() figures) figures {
	d, isNSQ := l.driver.(*nsqDriver)
	if !isNSQ || len(l.addrs) == 1 {
		return work()
	}
	before, first := d.counts(), l.published.Load()
	result := work()
	if l.rate > 0 {
		time.Sleep(1100 * time.Millisecond) // a busy node may put off writing a FIN for a second
	}
	for name, count := range d.counts() {
		result[name] = (count - before[name]) / float64(l.published.Load()-first)
	}
	return result
}

func (l *load) measurePublishing() figures {
	before := l.stored()
	l.connect()
	result := l.counted(func() figures {
		l.closedLoop(l.warmUp)
		l.latencies.take()
		return metered(l.pids, l.published.Load, func() { l.closedLoop(l.duration) })
	})
	result["p50_ms"], result["p99_ms"] = l.latencies.take()
	check(await(func() error {
		if stored := l.stored() - before; stored != l.published.Load() {
			return fmt.Errorf("%d messages were acknowledged, but %d are stored", l.published.Load(), stored)
		}
		return nil
	}))
	return result
}

func (l *load) measureDelivery() figures {
	l.connect()
	defer l.consume()()
	check(await(l.ledger.complete))
	return l.counted(l.measurePaced)
}

// followSteps keeps its connections from one measurement to the next, and prints a line for each.
func (l *load) followSteps() {
	l.connect()
	defer l.consume()()
	check(await(l.ledger.complete))
	steps := bufio.NewScanner(must(os.Open(l.steps)))
	for steps.Scan() {
		var duration string
		must(fmt.Sscan(steps.Text(), &l.rate, &duration))
		l.duration = must(time.ParseDuration(duration))
		check(json.NewEncoder(os.Stdout).Encode(l.measurePaced()))
	}
	check(steps.Err())
}

func (l *load) measurePaced() figures {
	end := now() + l.warmUp + l.duration
	wait := background(l.paced)
	time.Sleep(l.warmUp)
	result := metered(l.pids, l.ledger.received, func() { time.Sleep(end - now()) })
	wait()
	check(await(l.ledger.complete))
	if l.ordered {
		check(l.ledger.onceAndInOrder())
	}
	result["p50_ms"], result["p99_ms"] = l.latencies.take()
	result["ok_p50_ms"], result["ok_p99_ms"] = l.answers.take()
	return result
}

// measureInvoices counts the time until the last delivery, so consumers that fall behind lower the rate.
func (l *load) measureInvoices() figures {
	l.connect()
	defer l.consume()()
	check(await(l.ledger.complete))
	run := func(duration time.Duration) figures {
		var began time.Duration
		result := metered(l.pids, l.ledger.received, func() {
			began = now()
			each(l.publishers, l.publishers, func(i int) {
				for sent := now(); sent < began+duration || l.bodyBytes.Load() < int64(l.volume)*mib; sent = now() {
					check(l.connections[i].publish(l.message(i, sent)))
					l.answers.add(now() - sent)
					l.published.Add(1)
				}
			})
			check(await(l.ledger.complete))
		})
		result["rate"] = result["messages"] / (l.ledger.last - began).Seconds()
		result["p50_ms"], result["p99_ms"] = l.latencies.take()
		result["ok_p50_ms"], result["ok_p99_ms"] = l.answers.take()
		return result
	}
	if l.volume == 0 {
		return l.counted(func() figures { run(l.warmUp); return run(l.duration) })
	}
	run(0)
	result := figures{"body_bytes": float64(l.bodyBytes.Load())}
	if d, isNATS := l.driver.(*natsDriver); isNATS {
		result["uncompressed_bytes"] = float64(must(d.state(l.names[0])).Bytes)
	}
	return result
}

// measureDrain does not count the time to subscribe.
func (l *load) measureDrain() figures {
	l.connect()
	l.closedLoop(l.duration / 2)
	unix.Sync()
	var stop func()
	var began time.Duration
	result := metered(l.pids, l.ledger.received, func() {
		stop = l.consume()
		began = now()
		check(await(l.ledger.complete))
	})
	stop()
	result["rate"] = result["messages"] / (l.ledger.last - began).Seconds()
	return result
}

// closedLoop lets each publisher send again when it has its answer, and returns when all publishes are answered.
func (l *load) closedLoop(duration time.Duration) {
	end := now() + duration
	countMax := l.count
	if l.backlog > 0 {
		countMax = int64(float64(l.backlog) * l.duration.Seconds())
	}
	each(l.publishers, l.publishers, func(i int) {
		bodies := make([][]byte, l.batch)
		for j := range bodies {
			bodies[j] = randomBody(l.size)
		}
		for now() < end && (countMax == 0 || l.published.Load() < countMax) {
			if l.backlog > 0 || l.billing {
				for _, body := range bodies {
					l.ledger.stamp(body, 0, 0)
				}
			}
			time.Sleep(l.pause)
			began := now()
			if l.batch > 1 {
				check(l.connections[i].batch(bodies))
			} else {
				check(l.connections[i].publish(bodies[0]))
			}
			l.latencies.add(now() - began)
			l.published.Add(int64(l.batch))
		}
	})
}

// schedule spaces plain messages evenly. Invoices come at random times, as from independent publishers.
func (l *load) schedule() (offsets []time.Duration) {
	period, length := time.Second/time.Duration(l.rate), l.warmUp+l.duration
	for offset := period; offset <= length; offset += period {
		if l.invoices == "" {
			offsets = append(offsets, offset)
		} else {
			offsets = append(offsets, time.Duration(rand.Int63n(int64(length))))
		}
	}
	sort.Slice(offsets, func(i, j int) bool { return offsets[i] < offsets[j] })
	return offsets
}

// paced publishes on a schedule, whatever the answers do. After the warm-up a message carries the time at which it was
// due, so a stall counts for all messages that it delays.
func (l *load) paced() {
	schedule := l.schedule()
	answers := make(chan func() error, len(schedule))
	wait := background(func() {
		for answer := range answers {
			check(answer())
			l.published.Add(1)
		}
	})
	// Go's own timers wake an idle process in whole milliseconds.
	fd := must(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK))
	timer := os.NewFile(uintptr(fd), "timer")
	defer timer.Close()
	began, ticks := now(), make([]byte, 8)
	for sent, offset := range schedule {
		due := began + offset
		if left := due - now(); left > 0 {
			check(unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil))
			must(timer.Read(ticks))
		}
		if due <= began+l.warmUp {
			due = 0
		}
		answer := l.connections[sent%l.publishers].start(l.message(sent%l.publishers, due))
		answers <- func() error {
			err := answer()
			if due > 0 {
				l.answers.add(now() - due)
			}
			return err
		}
	}
	close(answers)
	wait()
}
