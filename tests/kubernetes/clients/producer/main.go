// A producer for a pod with a forwarding sidecar. It publishes to localhost, and prints each body that was answered OK.
//
// It never retries, and goes on for two seconds after SIGTERM. So it prints "failed" unless the sidecar serves before
// its start and after its end.
package main

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func publish(body string) error {
	answer, err := http.Post("http://127.0.0.1:4151/pub?topic=invoices", "text/plain", strings.NewReader(body))
	if err != nil {
		return err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if err == nil && answer.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s", answer.Status, text)
	}
	return err
}

func main() {
	terminated := make(chan os.Signal, 1)
	signal.Notify(terminated, syscall.SIGTERM)
	var end <-chan time.Time
	for {
		select {
		case <-terminated:
			end = time.After(2 * time.Second)
		case <-end:
			return
		case <-time.After(20 * time.Millisecond):
			body := fmt.Sprint("invoice-", time.Now().UnixNano())
			if err := publish(body); err != nil {
				fmt.Println("failed:", err)
			} else {
				fmt.Println(body)
			}
		}
	}
}
