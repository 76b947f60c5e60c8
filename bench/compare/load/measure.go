package main

import (
	"fmt"
	"log"
	"os"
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
}

func measure(d driver, o options) (result figures) {
	l := &load{options: o, driver: d, names: make([]string, o.topics), connections: make([]publisher, o.publishers)}
	l.ledger.run = uint64(epoch.UnixNano())
	each(o.topics, setupWidth, func(i int) {
		l.names[i] = fmt.Sprintf("%s-%d", o.topic, i)
		check(await(func() error { return d.create(l.names[i], i%nodeCount) }))
	})
	l.leaders = l.locate()
	each(o.publishers, setupWidth, func(i int) {
		topic := l.names[i%o.topics]
		l.connections[i] = must(d.publisher(topic, l.leaders[topic]))
	})
	switch {
	case o.rate > 0:
		result = l.measureDelivery()
	case o.backlog > 0:
		result = l.measureDrain()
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

// connect publishes once on each connection, because some clients connect only then.
func (l *load) connect() {
	each(l.publishers, setupWidth, func(i int) {
		check(l.connections[i].publish(l.ledger.stamp(randomBody(l.size), 0)))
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
	if !isNSQ {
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
	return l.counted(func() figures {
		end := now() + l.warmUp + l.duration
		wait := background(l.paced)
		time.Sleep(l.warmUp)
		result := metered(l.pids, l.ledger.received, func() { time.Sleep(end - now()) })
		wait()
		check(await(l.ledger.complete))
		result["p50_ms"], result["p99_ms"] = l.latencies.take()
		return result
	})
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
	end, backlog := now()+duration, int64(float64(l.backlog)*l.duration.Seconds())
	each(l.publishers, l.publishers, func(i int) {
		bodies := make([][]byte, l.batch)
		for j := range bodies {
			bodies[j] = randomBody(l.size)
		}
		for now() < end && (l.backlog == 0 || l.published.Load() < backlog) {
			if l.backlog > 0 {
				for _, body := range bodies {
					l.ledger.stamp(body, 0)
				}
			}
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

// paced publishes on a schedule, whatever the answers do. After the warm-up a message carries the time at which it was
// due, so a stall counts for all messages that it delays.
func (l *load) paced() {
	period := time.Second / time.Duration(l.rate)
	total := int((l.warmUp + l.duration) / period)
	answers := make(chan func() error, total)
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
	step, began := unix.NsecToTimespec(int64(period)), now()
	check(unix.TimerfdSettime(fd, 0, &unix.ItimerSpec{Interval: step, Value: step}, nil))
	ticks := make([]byte, 8)
	for sent := 0; sent < total; sent++ {
		due := began + time.Duration(sent+1)*period
		for now() < due {
			must(timer.Read(ticks))
		}
		if due <= began+l.warmUp {
			due = 0
		}
		answers <- l.connections[sent%l.publishers].start(l.ledger.stamp(randomBody(l.size), due))
	}
	close(answers)
	wait()
}
