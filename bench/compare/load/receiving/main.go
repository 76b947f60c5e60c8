// Measures receiving over HTTP beside go-nsq, waiting polls and a rate, on three nodes that it starts.
//
//	go run ./receiving PATH/TO/nsquorum
package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nsqio/go-nsq"
)

const (
	backlog = 200_000
	workers = 16
	batch   = 100
	polls   = 1000
)

var (
	hosts  = []string{"127.0.44.1", "127.0.44.2", "127.0.44.3"}
	client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: polls}}
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

func post(worker int, path, body string) []byte {
	response := must(client.Post("http://"+hosts[worker%3]+":4151"+path, "", strings.NewReader(body)))
	answer := must(io.ReadAll(response.Body))
	check(response.Body.Close())
	if response.StatusCode != http.StatusOK {
		panic(string(answer))
	}
	return answer
}

func fill(count int) {
	for ; count > 0; count -= 1000 {
		post(0, "/mpub?topic=t", strings.Repeat(strings.Repeat("m", 200)+"\n", 1000))
	}
}

// drain returns messages a second. A worker reports what it has finished, and returns once done is closed.
func drain(count int, work func(worker int, finished func(int), done <-chan struct{})) float64 {
	fill(count)
	var total atomic.Int64
	var running sync.WaitGroup
	defer running.Wait()
	done, start := make(chan struct{}), time.Now()
	finished := func(more int) {
		if more > 0 && total.Add(int64(more)) == int64(count) {
			close(done)
		}
	}
	for worker := 0; worker < workers; worker++ {
		running.Add(1)
		go func(worker int) {
			defer running.Done()
			work(worker, finished, done)
		}(worker)
	}
	<-done
	return float64(count) / time.Since(start).Seconds()
}

func overTCP(worker int, finished func(int), done <-chan struct{}) {
	config := nsq.NewConfig()
	config.MaxInFlight = batch
	consumer := must(nsq.NewConsumer("t", "c", config))
	consumer.SetLogger(nil, nsq.LogLevelError)
	consumer.AddHandler(nsq.HandlerFunc(func(*nsq.Message) error { finished(1); return nil }))
	check(consumer.ConnectToNSQD(hosts[worker%3] + ":4150"))
	<-done
	consumer.Stop()
	<-consumer.StopChan
}

func overHTTP(worker int, finished func(int), done <-chan struct{}) {
	for {
		select {
		case <-done:
			return
		default:
		}
		var received struct {
			Messages []struct {
				Body    []byte
				Receipt string
			}
		}
		check(json.Unmarshal(post(worker, fmt.Sprint("/receive?topic=t&channel=c&wait=1s&count=", batch), ""), &received))
		var items []string
		for _, message := range received.Messages {
			items = append(items, `{"action":"finish","receipt":"`+message.Receipt+`"}`)
		}
		results := post(worker, "/settle?topic=t&channel=c", `{"items":[`+strings.Join(items, ",")+"]}")
		finished(strings.Count(string(results), "done"))
	}
}

// usage returns the nodes' processor seconds and resident MiB.
func usage(pids []int) (seconds, mebibytes float64) {
	for _, pid := range pids {
		fields := strings.Fields(string(must(os.ReadFile(fmt.Sprint("/proc/", pid, "/stat")))))
		field := func(number int) float64 { return must(strconv.ParseFloat(fields[number-1], 64)) }
		seconds += (field(14) + field(15)) / 100
		mebibytes += field(24) * float64(os.Getpagesize()) / (1 << 20)
	}
	return seconds, mebibytes
}

// wait measures polls of 20 s for 16 s. With renewals, 50 of them end and begin each second.
func wait(count int, renewals bool, pids []int) {
	var running sync.WaitGroup
	defer running.Wait()
	for worker := 0; worker < count; worker++ {
		running.Add(1)
		go func(worker int) {
			defer running.Done()
			if renewals {
				post(worker, fmt.Sprint("/receive?topic=t&channel=c&wait=", worker*20_000/count, "ms"), "")
			}
			post(worker, "/receive?topic=t&channel=c", "")
		}(worker)
	}
	time.Sleep(2 * time.Second)
	before, _ := usage(pids)
	time.Sleep(16 * time.Second)
	after, mebibytes := usage(pids)
	fmt.Printf("%d polls, renewals %t: %.1f %% of a core, %.0f MiB\n", count, renewals, (after-before)*100/16, mebibytes)
}

func main() {
	directory := must(os.MkdirTemp("", "receiving"))
	defer func() { check(os.RemoveAll(directory)) }()
	check(os.WriteFile(directory+"/secret", []byte(strings.Repeat(directory, 3)), 0o600))
	var pids []int
	for _, host := range hosts {
		node := exec.Command(os.Args[1], "serve", "--data-path="+directory+"/"+host, "--broadcast-address="+host,
			"--tcp-address="+host+":4150", "--http-address="+host+":4151", "--peer-address="+host+":4170",
			"--https-address=", "--lookup-http-address=", "--lookup-tcp-address=", "--node-name="+host,
			"--cluster-seeds="+strings.Join(hosts, ":4170,")+":4170", "--cluster-secret-file="+directory+"/secret")
		check(node.Start())
		defer func() { check(node.Process.Kill()); must(node.Process.Wait()) }()
		pids = append(pids, node.Process.Pid)
	}
	check(exec.Command(os.Args[1], "status", "--wait", "--http-address="+hosts[0]+":4151").Run())
	post(0, "/channel/configure?topic=t&channel=c&http_receive=on", "")
	wait(0, false, pids)
	wait(polls, false, pids)
	wait(polls, true, pids)
	for round := 0; round < 5; round++ {
		tcp, polled := drain(backlog, overTCP), drain(backlog, overHTTP)
		fmt.Printf("go-nsq %.0f/s, HTTP %.0f/s: %.2f\n", tcp, polled, polled/tcp)
	}
	post(0, "/channel/configure?topic=t&channel=c&rate=1000/s", "")
	fmt.Printf("rate=1000/s: go-nsq %.0f/s, HTTP %.0f/s\n", drain(10_000, overTCP), drain(10_000, overHTTP))
}
