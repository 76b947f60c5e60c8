// Load puts the same work on several message queues, each through its usual Go client. It prints one measurement as a
// JSON object, or ends with an error if a publish fails or a message is lost. ../run starts the servers and calls it.
package main

import (
	"encoding/json"
	"flag"
	"log"
	"os"
	"strings"
	"time"
)

const (
	nodeCount  = 3
	unackedMax = 2500 // deliveries that a consumer may hold
)

// A driver is all that the load generator knows of a system.
type driver interface {
	// create makes a replicated, ordered log unless it exists. If the system lets clients choose, the node leads it.
	create(topic string, node int) error
	// locate finds the topics' leaders. Publishers and consumers connect to the leaders.
	locate(topics []string) (map[string]int, error)
	// stored asks how many messages a topic holds that was never consumed.
	stored(topic string, leader int) (int64, error)
	publisher(topic string, leader int) (publisher, error)
	// consume calls handle for each message, and then acknowledges the message. It returns once it has subscribed.
	consume(topic string, leader int, handle func(body []byte)) (stop func(), err error)
}

// A publisher is one connection. Success means what the system calls stored.
type publisher interface {
	publish(body []byte) error
	// start does not wait. The functions that it returns do, and are called in order.
	start(body []byte) (wait func() error)
	batch(bodies [][]byte) error
}

type options struct {
	system, topic, invoices, steps                           string
	ca, token, publisherToken, consumerToken                 string
	addrs, httpAddrs, pids, dirs                             []string
	topics, publishers, batch, size, rate, backlog, volume   int
	count                                                    int64
	follower, defaults, billing, soak, topicsExist, compress bool
	ordered                                                  bool
	duration, warmUp, pause                                  time.Duration
}

func parse() (o options) {
	list := func(to *[]string) func(string) error {
		return func(text string) error { *to = append(*to, text); return nil }
	}
	flag.StringVar(&o.system, "system", "", "nsquorum, library, nats, rabbitmq, activemq, kafka or kafka-no-fsync")
	flag.Func("addr", "HOST:PORT for clients, once for each node", list(&o.addrs))
	flag.Func("http-addr", "HOST:PORT of nsquorum's HTTP, once for each node", list(&o.httpAddrs))
	flag.Func("pid", "the server's process, once for each node", list(&o.pids))
	flag.Func("dir", "nsquorum's data directory, once for each node", list(&o.dirs))
	flag.StringVar(&o.topic, "topic", "bench", "the topics' names begin with this")
	flag.IntVar(&o.topics, "topics", 1, "publishers are spread over this many topics")
	flag.IntVar(&o.publishers, "publishers", 1, "connections that publish")
	flag.IntVar(&o.batch, "batch", 1, "messages in each publish")
	flag.IntVar(&o.size, "size", 200, "bytes of a message")
	flag.IntVar(&o.rate, "rate", 0, "publish this many messages a second, and measure the time until delivery")
	flag.StringVar(&o.steps, "steps", "", "measure as with -rate for each line of this file or pipe, such as `300 10s`")
	flag.IntVar(&o.backlog, "backlog", 0, "publish at most this many messages for each second, then measure the drain")
	flag.StringVar(&o.invoices, "invoices", "", "json or xml: publish and consume the invoices on standard input")
	flag.StringVar(&o.token, "token", "", "nsquorum: an account's token")
	flag.StringVar(&o.publisherToken, "publisher-token", "", "nsquorum: the publishers' token, instead of -token")
	flag.StringVar(&o.consumerToken, "consumer-token", "", "nsquorum: the consumers' token, instead of -token")
	flag.StringVar(&o.ca, "ca", "", "nsquorum: use TLS, also at -http-addr, and trust the authority in this file")
	flag.BoolVar(&o.topicsExist, "topics-exist", false, "neither create nor configure the topics")
	flag.BoolVar(&o.compress, "compress", false, "nsquorum: with -billing, compress also on encrypted nodes")
	flag.BoolVar(&o.billing, "billing", false, "use the system's keys, order, kept log and compression")
	flag.BoolVar(&o.ordered, "ordered", false, "paced invoices: fail if one comes twice, or out of its customer's order")
	flag.Int64Var(&o.count, "count", 0, "random bodies: end the measurement after this many messages")
	flag.IntVar(&o.volume, "volume", 0, "invoices: go on until this many MiB are published")
	flag.DurationVar(&o.pause, "pause", 0, "wait this long before each publish")
	flag.BoolVar(&o.follower, "follower", false, "nsquorum: connect to a follower")
	flag.BoolVar(&o.defaults, "defaults", false, "nsquorum: leave all settings of go-nsq at their defaults")
	flag.BoolVar(&o.soak, "soak", false, "nsquorum: run the soak, and print Markdown")
	flag.DurationVar(&o.duration, "duration", 2*time.Second, "length of the measurement")
	flag.DurationVar(&o.warmUp, "warm-up", 300*time.Millisecond, "the same load before the measurement")
	flag.Parse()
	if o.publisherToken == "" {
		o.publisherToken = o.token
	}
	if o.consumerToken == "" {
		o.consumerToken = o.token
	}
	if len(o.addrs) != 1 && len(o.addrs) < nodeCount {
		log.Fatalf("-addr must be given once or at least %d times", nodeCount)
	}
	return o
}

func newDriver(o options) driver {
	switch {
	case o.system == "nsquorum":
		return &nsqDriver{o}
	case o.system == "library":
		return newLibraryDriver(o)
	case o.system == "nats":
		return &natsDriver{options: o}
	case o.system == "rabbitmq":
		return &rabbitDriver{options: o, leaders: map[string]int{}}
	case o.system == "activemq":
		return activeDriver{o}
	case strings.HasPrefix(o.system, "kafka"):
		return newKafkaDriver(o)
	}
	log.Fatalf("unknown system %q", o.system)
	return nil
}

func main() {
	log.SetFlags(0)
	o := parse()
	if o.ca != "" {
		check(os.Setenv("SSL_CERT_FILE", o.ca))
	}
	if o.soak {
		runSoak(o)
		return
	}
	if o.steps != "" {
		newLoad(newDriver(o), o).followSteps()
		return
	}
	check(json.NewEncoder(os.Stdout).Encode(measure(newDriver(o), o)))
}
