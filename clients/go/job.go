package nsquorum

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"math"
	"net"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// The server's limits.
	reasonBytesMax = 255
	delayMax       = math.MaxUint32 * time.Millisecond
	// After this time, a handler without a HandlerTimeout counts as hung, although its lease may last for hours.
	hungAfter = 15 * time.Minute
)

var errClosed = errors.New("the handler was cancelled when its worker was closed")

// An identity is what all deliveries of a message share. The id alone is not enough, because another cluster reuses it.
type identity struct {
	id        string
	timestamp int64
	// A hash, because the handler may change the body.
	body uint64
}

var bodySeed = maphash.MakeSeed()

func identityOf(message *Message) identity {
	return identity{message.ID, message.Timestamp.UnixNano(), maphash.Bytes(bodySeed, message.Body)}
}

// A job takes one of the worker's places, from the delivery until the result is settled.
type job struct {
	identity identity
	message  *Message
	// The handler's context. It has a deadline if the worker has a HandlerTimeout.
	ctx    context.Context
	cancel context.CancelFunc
	// Whether the handler has ever asked if its context has ended.
	hasListened        atomic.Bool
	arrivedAt, beganAt time.Time
	// A copy, because the handler may change its message.
	isLastAttempt bool

	// The worker's lock guards these fields.
	lease     lease
	isWaiting bool
	isRunning bool
	// It is zero while the handler has no limit.
	overdueAt          time.Time
	isOverdue          bool
	isCancelledByClose bool
	isLossLogged       bool
	// Whether IsLeaseLost has ever returned true.
	hasSeenLoss bool
}

// A handlerContext notes whether the handler can have seen its end.
type handlerContext struct {
	context.Context
	hasListened *atomic.Bool
}

func (c handlerContext) Done() <-chan struct{} {
	c.hasListened.Store(true)
	return c.Context.Done()
}

func (c handlerContext) Err() error {
	c.hasListened.Store(true)
	return c.Context.Err()
}

func (c handlerContext) Value(key any) any {
	value := c.Context.Value(key)
	// context.Cause reaches the inner context in this way.
	if _, isContext := value.(context.Context); isContext {
		c.hasListened.Store(true)
	}
	return value
}

// mayFinish is false for a handler that may leave its work undone, because it was cancelled or has lost its lease.
func (j *job) mayFinish() bool {
	if j.hasSeenLoss {
		return false
	}
	return j.ctx.Err() == nil || (errors.Is(j.ctx.Err(), context.Canceled) && !j.isOverdue && !j.hasListened.Load())
}

// mayTakeOver says whether the running handler can serve a repeated delivery too. A handler that may give up would
// spend the new attempt, and IsLastAttempt cannot change while the handler may read it.
func (j *job) mayTakeOver(repeated delivery) bool {
	return j.isRunning && j.ctx.Err() == nil && !j.hasSeenLoss && j.isLastAttempt == repeated.IsLastAttempt
}

func (j *job) seemsHung() bool {
	return j.runsWithoutLease() || (j.isRunning && j.overdueAt.IsZero() && time.Since(j.beganAt) >= hungAfter)
}

// runsWithoutLease is false while no node has answered for the lease, because a new leader holds it anew.
// But no node is asked about the lease of an overdue handler.
func (j *job) runsWithoutLease() bool {
	return j.isRunning && (j.isOverdue || j.lease.isEndFinal) && j.lease.hasEnded()
}

// handle runs the job's handler, and passes its result on.
func (w *Worker) handle(j *job) {
	if !w.beginJob(j) {
		return
	}
	var ctx context.Context = handlerContext{j.ctx, &j.hasListened}
	endSpan := func(error) {}
	if w.tracer != nil {
		node, _ := w.channel.cluster.firstFor(w.channel.topic)
		server := net.JoinHostPort(node.host, node.port)
		ctx, endSpan = w.tracer.StartProcess(ctx, server, w.channel.topic, w.channel.name, j.message)
	}
	// This error remains after runtime.Goexit, which t.Fatal calls.
	err := errors.New("the handler's goroutine ended without a result")
	var result item
	defer func() {
		details := []any{"id", j.identity.id}
		if value := recover(); value != nil {
			err = fmt.Errorf("panic: %v", value)
			details = append(details, "stack", string(debug.Stack()))
		}
		result, err = w.endJob(j, result, err, details)
		endSpan(err)
		w.mu.Lock()
		defer w.mu.Unlock()
		if j.isCancelledByClose {
			delete(w.held, j)
		} else {
			w.submit(result)
		}
	}()
	err = w.handler(ctx, j.message)
	// Unwrapping an error that is a nil pointer can panic, so it must happen before the recover.
	result = chosenBy(err)
}

// chosenBy returns the item that a Retry, Later or Bury asks for. For any other error, the item has no action.
func chosenBy(err error) (result item) {
	var retry *Retry
	var later *Later
	var bury *Bury
	switch {
	case errors.As(err, &retry) && retry != nil:
		result.Action = "retry"
		if retry.Delay > 0 {
			result.Delay = durationText(retry.Delay)
		}
	case errors.As(err, &later) && later != nil:
		result.Action = "later"
		result.Delay = durationText(smaller(later.Delay, delayMax))
	case errors.As(err, &bury) && bury != nil:
		result.Action = "bury"
	}
	return result
}

// endJob completes the handler's result. It also returns the error that counts. details are for the log.
func (w *Worker) endJob(j *job, result item, err error, details []any) (item, error) {
	var lines postponed
	defer lines.log()
	w.mu.Lock()
	defer w.mu.Unlock()
	defer j.cancel()
	j.isRunning = false
	w.running--
	w.noteHandlerTime(time.Since(j.beganAt))
	w.dispatch()
	if j.lease.hasEnded() && !j.isLossLogged {
		lines.add(w.log.Warn, lostLeaseWarning, "id", j.identity.id)
	}
	result.Receipt, result.job = j.lease.receipt, j
	if j.isCancelledByClose {
		return item{}, errClosed
	}
	if err == nil && j.mayFinish() {
		result.Action = "finish"
		return result, nil
	}
	if result.Action == "" {
		result.Action = "retry"
		err = withCause(err, j.ctx.Err())
		lines.add(w.log.Error, "the handler failed", append([]any{"error", err}, details...)...)
	}
	// Sprint survives an error that is a nil pointer. The cut may split a character, which is then dropped.
	reason := strings.ToValidUTF8(fmt.Sprint(err), "?")
	result.Reason = strings.ToValidUTF8(reason[:smaller(len(reason), reasonBytesMax)], "")
	return result, err
}

// withCause says why a handler that was cancelled or has returned nil has failed. It may have left its work undone.
func withCause(err, contextErr error) error {
	if err == nil {
		err = contextErr
	}
	switch {
	case err == nil:
		return errors.New("the handler returned after it had seen that its lease was lost")
	case errors.Is(contextErr, context.DeadlineExceeded):
		return fmt.Errorf("the handler exceeded its HandlerTimeout: %w", err)
	case contextErr != nil:
		return fmt.Errorf("the handler lost its lease: %w", err)
	}
	return err
}
