package nsquorum_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"nsquorum.invalid/nsquorum"
)

func TestAHandlerThatDoesNotReturnNilFailsWithAReason(t *testing.T) {
	server := serverWith(t)
	for reason, end := range map[string]func() error{
		"panic: out of range":    func() error { panic("out of range") },
		"ended without a result": func() error { runtime.Goexit(); return nil },
		"book: no VAT":           func() error { return fmt.Errorf("book: %w", &nsquorum.Bury{Reason: "no VAT"}) },
		"bad ? byte":             func() error { return errors.New("bad \xff byte") },
		"<nil>":                  func() error { return (*nsquorum.Refused)(nil) },
		"no delay: <nil>":        func() error { return fmt.Errorf("no delay: %w", (*nsquorum.Retry)(nil)) },
		"nil pointer":            func() error { return (*url.Error)(nil) },
	} {
		server.Command("pub", "invoices", "RE-17")
		deliverOne(t, server.Client, nil, func(context.Context, *nsquorum.Message) error { return end() })
		expectText(t, server.Command("dead", "list", "invoices", "billing", "--json"), reason)
	}
}

func TestAHandlerThatReturnsNilAfterItsDeadlineFails(t *testing.T) {
	server := serverWith(t, "RE-17")
	options := &nsquorum.WorkerOptions{HandlerTimeout: time.Millisecond}
	deliverOne(t, server.Client, options, func(ctx context.Context, _ *nsquorum.Message) error {
		<-ctx.Done()
		return nil
	})
	expectText(t, server.Command("dead", "list", "invoices", "billing", "--json"), "exceeded its HandlerTimeout")
}

func TestAHandlersContextHasTheWorkersValuesAndOutlastsItsStop(t *testing.T) {
	server := serverWith(t, "RE-17")
	type key struct{}
	ctx, stop := context.WithTimeout(context.WithValue(context.Background(), key{}, "value"), patience)
	defer stop()
	var seen string
	worker := server.Client.Worker("invoices", "billing", func(ctx context.Context, _ *nsquorum.Message) error {
		stop()
		_, hasDeadline := ctx.Deadline()
		seen = fmt.Sprintln(ctx.Value(key{}), ctx.Err(), hasDeadline)
		return nil
	}, nil)
	if err := worker.Run(ctx); err != nil {
		t.Fatal(err)
	}
	expectText(t, seen, "value <nil> false")
	if left := server.Command("peek", "invoices", "billing"); strings.Contains(left, "RE-17") {
		t.Error("the message is not finished:", left)
	}
}

func TestNoGoroutineOutlivesClose(t *testing.T) {
	server := serverWith(t, "a", "b", "c")
	started := make(chan struct{})
	worker := server.Client.Worker("invoices", "billing", func(context.Context, *nsquorum.Message) error {
		started <- struct{}{}
		return nil
	}, &nsquorum.WorkerOptions{Concurrency: 4, HandlerTimeout: time.Hour})
	if err := worker.Start(context.Background()); err != nil {
		t.Fatal(err)
	}
	<-started
	if !libraryHasGoroutines() {
		t.Fatal("this test cannot see the worker's goroutines")
	}
	<-started
	<-started
	if err := worker.Close(context.Background()); err != nil {
		t.Fatal(err)
	}
	server.Client.Close()
	// A goroutine that has reported its end still has to return.
	waitUntil(t, "the library has no goroutine", func() bool { return !libraryHasGoroutines() })
}

func libraryHasGoroutines() bool {
	stacks := make([]byte, 1<<20)
	stacks = stacks[:runtime.Stack(stacks, true)]
	return strings.Contains(string(stacks), "nsquorum.invalid/nsquorum.")
}

func TestCloseSaysWhenItLeavesAHandlerBehind(t *testing.T) {
	server := serverWith(t, "RE-17")
	started := make(chan struct{})
	release := make(chan struct{})
	defer close(release)
	worker := server.Client.Worker("invoices", "billing", func(context.Context, *nsquorum.Message) error {
		close(started)
		<-release
		return nil
	}, &nsquorum.WorkerOptions{Lease: time.Second, HandlerTimeout: time.Millisecond})
	if err := worker.Start(context.Background()); err != nil {
		t.Fatal(err)
	}
	<-started
	if err := worker.Close(context.Background()); !errors.Is(err, nsquorum.ErrStuck) {
		t.Error("Close returned", err)
	}
}

func TestCloseOfAWorkerThatHasEndedSucceedsWithAContextThatHasEnded(t *testing.T) {
	ctx, stop := context.WithCancel(context.Background())
	stop()
	worker := serverWith(t).Client.Worker("invoices", "billing", printBody, nil)
	err := worker.Run(ctx)
	for i := 0; i < 100 && err == nil; i++ {
		err = worker.Close(ctx)
	}
	if err != nil {
		t.Error(err)
	}
}

func TestAWorkerRunsOnlyOnceAndWithValidOptions(t *testing.T) {
	queue := serverWith(t).Client
	for cause, options := range map[string]nsquorum.WorkerOptions{
		"Concurrency":    {Concurrency: -1},
		"HandlerTimeout": {HandlerTimeout: -1},
		"at least 1s":    {Lease: 60},
	} {
		options := options
		expectText(t, fmt.Sprint(queue.Worker("invoices", "billing", printBody, &options).Run(context.Background())), cause)
	}
	expectText(t, fmt.Sprint(queue.Worker("invoices", "billing", nil, nil).Run(context.Background())), "handler is nil")

	closed := queue.Worker("invoices", "billing", printBody, nil)
	for i := 0; i < 2; i++ {
		if err := closed.Close(context.Background()); err != nil {
			t.Error(err)
		}
	}
	expectText(t, fmt.Sprint(closed.Run(context.Background())), "make another")
	expectText(t, string(closed.Health().State), "stopped")
}

// A probingLogger asks for the worker's health at each line, as a logger that adds the state to its lines would.
type probingLogger struct {
	worker *nsquorum.Worker
	lines  sync.Map
}

func (l *probingLogger) Warn(message string, _ ...any)  { l.lines.Store(message, l.worker.Health()) }
func (l *probingLogger) Error(message string, _ ...any) { l.Warn(message) }

func (l *probingLogger) waitFor(t *testing.T, message string) {
	t.Helper()
	waitUntil(t, message, func() bool { _, ok := l.lines.Load(message); return ok })
}

// A lock around the logger would also let a slow log stop the renewal of all leases.
func TestTheLoggerIsCalledWithoutALock(t *testing.T) {
	logger := &probingLogger{}
	queue := newClient(t, nsquorum.Config{Servers: []string{serverWith(t, "a", "b", "c").URL}, Logger: logger})
	release := make(chan struct{})
	logger.worker = queue.Worker("invoices", "billing", func(context.Context, *nsquorum.Message) error {
		<-release
		return nil
	}, &nsquorum.WorkerOptions{Concurrency: 4, Lease: time.Second, HandlerTimeout: time.Millisecond})
	if err := logger.worker.Start(context.Background()); err != nil {
		t.Fatal(err)
	}
	logger.waitFor(t, "a handler is overdue, so its lease is left to end")
	logger.waitFor(t, "lost the lease of a message, so another worker may get it")
	close(release)
	logger.waitFor(t, "the handler failed")
	if err := logger.worker.Close(context.Background()); err != nil {
		t.Error(err)
	}
}
