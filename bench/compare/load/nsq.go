package main

import (
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"github.com/nsqio/go-nsq"
)

type nsqDriver struct{ options }

var httpClient = http.Client{Timeout: 10 * time.Second}

func (o options) scheme() string {
	if o.ca != "" {
		return "https://"
	}
	return "http://"
}

func (d *nsqDriver) http(method string, node int, path string) ([]byte, error) {
	request := must(http.NewRequest(method, d.scheme()+d.httpAddrs[node]+path, nil))
	if d.token != "" {
		request.Header.Set("Authorization", "Bearer "+d.token)
	}
	response, err := httpClient.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s: %s %s", path, response.Status, body)
	}
	return body, err
}

func (d *nsqDriver) post(node int, path string) error {
	_, err := d.http("POST", node, path)
	return err
}

func (d *nsqDriver) get(node int, path string, answer any) error {
	body, err := d.http("GET", node, path)
	if err != nil {
		return err
	}
	return json.Unmarshal(body, answer)
}

// keyRules are by the kind of invoices. Random bodies have none.
var keyRules = map[string]string{
	"":     "dedup_key=body",
	"json": "dedup_key=json:/seller,json:/number&order_key=json:/customer",
	"xml": "dedup_key=xml:/*/AccountingSupplierParty/Party/EndpointID,xml:/*/ID" +
		"&order_key=xml:/*/AccountingCustomerParty/Party/EndpointID",
	"soak": "dedup_key=json:/Key,json:/Number&order_key=json:/Key",
}

func (d *nsqDriver) create(topic string, node int) error {
	path := "/topic/create?"
	if d.billing {
		path = fmt.Sprintf("/topic/configure?%s&keep=%s&dedup_window=%[2]s&", keyRules[d.invoices], keptFor)
		if d.invoices != "" {
			path += "order=on&"
		}
		if d.compress {
			path += "compression=on&"
		}
	}
	if err := d.post(node, path+"topic="+topic); err != nil {
		return err
	}
	return d.post(node, "/channel/create?channel=c&topic="+topic)
}

func (d *nsqDriver) stored(topic string, leader int) (int64, error) {
	var stats struct {
		Topics []struct{ Channels []struct{ Depth int64 } }
	}
	if err := d.get(leader, "/stats?format=json&topic="+topic, &stats); err != nil {
		return 0, err
	}
	if len(stats.Topics) != 1 || len(stats.Topics[0].Channels) != 1 {
		return 0, fmt.Errorf("/stats lacks the channel of %s", topic)
	}
	return stats.Topics[0].Channels[0].Depth, nil
}

// counts gives the frames that all nodes have sent, and the entries and syncs of an average node.
func (d *nsqDriver) counts() figures {
	sums := figures{}
	for node := range d.addrs {
		for _, line := range strings.Split(string(must(d.http("GET", node, "/metrics"))), "\n") {
			if end := strings.IndexAny(line, "{ "); end > 0 && line[0] != '#' {
				sums[line[:end]] += must(strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64))
			}
		}
	}
	sum := func(metric string) float64 {
		if sums[metric] == 0 {
			log.Fatalf("/metrics lacks %s", metric)
		}
		return sums[metric]
	}
	return figures{
		"frames":  sum("nsquorum_link_sent_frames_total"),
		"entries": sum("nsquorum_storage_written_entries_total") / float64(len(d.addrs)),
		"syncs":   sum("nsquorum_storage_fsyncs_total") / float64(len(d.addrs)),
	}
}

func (d *nsqDriver) locate(topics []string) (map[string]int, error) {
	var status struct {
		Nodes []struct {
			ID   uint64
			Port uint16 `json:"tcp_port"`
		}
		Topics []struct {
			Name   string
			Leader uint64
		}
	}
	if err := d.get(0, "/cluster/status", &status); err != nil {
		return nil, err
	}
	nodes, leaderOf, leaders := map[uint64]int{}, map[string]uint64{}, map[string]int{}
	for _, node := range status.Nodes {
		for i, addr := range d.addrs {
			if netip.MustParseAddrPort(addr).Port() == node.Port {
				nodes[node.ID] = i
			}
		}
	}
	for _, topic := range status.Topics {
		leaderOf[topic.Name] = topic.Leader
	}
	for _, topic := range topics {
		node, known := nodes[leaderOf[topic]]
		if !known {
			return nil, fmt.Errorf("%s has no leader", topic)
		}
		leaders[topic] = node
	}
	return leaders, nil
}

func (d *nsqDriver) addr(leader int) string {
	if d.follower {
		leader++
	}
	return d.addrs[leader%len(d.addrs)]
}

func (d *nsqDriver) config(token string) *nsq.Config {
	config := nsq.NewConfig()
	config.AuthSecret = token
	config.TlsV1 = d.ca != ""
	return config
}

type nsqPublisher struct {
	*nsq.Producer
	topic   string
	answers chan *nsq.ProducerTransaction
}

func (d *nsqDriver) publisher(topic string, node int) (publisher, error) {
	producer, err := nsq.NewProducer(d.addr(node), d.config(d.publisherToken))
	if err != nil {
		return nil, err
	}
	producer.SetLogger(log.Default(), nsq.LogLevelError)
	return &nsqPublisher{producer, topic, make(chan *nsq.ProducerTransaction, 1024)}, nil
}

func (p *nsqPublisher) publish(body []byte) error   { return p.Publish(p.topic, body) }
func (p *nsqPublisher) batch(bodies [][]byte) error { return p.MultiPublish(p.topic, bodies) }

func (p *nsqPublisher) start(body []byte) func() error {
	check(p.PublishAsync(p.topic, body, p.answers))
	return func() error { return (<-p.answers).Error }
}

func (d *nsqDriver) consume(topic string, node int, handle func([]byte)) (func(), error) {
	config := d.config(d.consumerToken)
	if !d.defaults {
		config.MaxInFlight = unackedMax
	}
	if !d.defaults && (d.rate > 0 || d.invoices != "") {
		config.OutputBufferSize = -1
	}
	consumer, err := subscribe(d.addr(node), topic, config, func(m *nsq.Message) { handle(m.Body) })
	if d.billing {
		// A message that stays in flight would hold up its key in the next round.
		return func() { consumer.Stop(); <-consumer.StopChan }, err
	}
	// Each FIN is written when its handler has returned, so there is nothing to flush.
	return func() {}, err
}

func subscribe(addr, topic string, config *nsq.Config, handle func(*nsq.Message)) (*nsq.Consumer, error) {
	consumer, err := nsq.NewConsumer(topic, "c", config)
	if err != nil {
		return nil, err
	}
	consumer.SetLogger(log.Default(), nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(m *nsq.Message) error { handle(m); return nil }))
	return consumer, consumer.ConnectToNSQD(addr)
}
