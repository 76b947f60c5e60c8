package nsquorum

import (
	"context"
	"crypto/sha256"
	"time"
)

// receiveMessages keeps the worker's places filled. It returns once the worker has stopped and holds no message.
func (w *Worker) receiveMessages(ctx context.Context) {
	for !w.isStopping() {
		count := w.reserve(itemsMax)
		if count <= 0 {
			w.waitForChange()
			continue
		}
		deliveries, err := w.channel.receive(ctx, count, w.stopping.Done())
		if err != nil {
			w.fail(err)
		}
		w.exchange(count, nil, deliveries)
	}
	for ctx.Err() == nil && w.holdsMessages() {
		w.waitForChange()
	}
	w.channel.reportUnanswered(ctx)
}

// waitForChange waits at most for one tick.
func (w *Worker) waitForChange() {
	select {
	case <-w.changed:
	case <-w.ended.Done():
	}
}

func (w *Worker) signalChange() {
	select {
	case w.changed <- struct{}{}:
	default:
	}
}

func (w *Worker) holdsMessages() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.held) > 0
}

// reserve sets free places aside for a poll, and returns how many.
func (w *Worker) reserve(most int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	count := smaller(most, w.options.Concurrency-len(w.held)-w.reserved)
	w.reserved += count
	return count
}

// exchange frees the places of a request that has ended, and fills them with its deliveries. That is one step, so that
// no other poll takes those places, and no stopping worker ends in between.
func (w *Worker) exchange(reserved int, settled []item, deliveries []delivery) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reserved -= reserved
	for _, item := range settled {
		delete(w.held, item.job)
		if w.newest[item.job.identity] == item.job {
			delete(w.newest, item.job.identity)
		}
	}
	for _, delivered := range deliveries {
		w.take(delivered)
	}
	w.signalChange()
}

// take needs the lock.
func (w *Worker) take(delivered delivery) {
	key := identity{delivered.ID, delivered.Timestamp.UnixNano(), sha256.Sum256(delivered.Body)}
	lease := w.newLease(delivered.Receipt, delivered.leasedAt, w.channel.lease)
	if known := w.newest[key]; known != nil && known.mayTakeOver(delivered) {
		known.lease = lease
		return
	}
	j := &job{identity: key, message: &delivered.Message, lease: lease, ctx: valuesOnly{w.stopping}}
	w.held[j] = true
	w.newest[key] = j
	// The poll may be older than the stop.
	if w.isStopping() {
		w.spawn(func() { w.submit(item{Receipt: lease.receipt, Action: "return", job: j}) })
		return
	}
	j.beganAt = time.Now()
	j.isLastAttempt = delivered.IsLastAttempt
	if w.options.HandlerTimeout > 0 {
		j.overdueAt = j.beganAt.Add(w.options.HandlerTimeout)
		j.ctx, j.cancel = context.WithDeadline(j.ctx, j.overdueAt)
	} else {
		j.ctx, j.cancel = context.WithCancel(j.ctx)
	}
	j.message.isLeaseLost = func() bool {
		w.mu.Lock()
		defer w.mu.Unlock()
		isLost := j.lease.hasEnded()
		j.hasSeenLoss = j.hasSeenLoss || isLost
		return isLost
	}
	j.isRunning = true
	w.spawn(func() { w.handle(j) })
}

// cancelHandlers gives their messages back for one lease, because a cancelled handler may go on.
func (w *Worker) cancelHandlers() (count int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for j := range w.held {
		if !j.isRunning || j.isOverdue {
			continue
		}
		count++
		j.isGivenBack = true
		j.isOverdue = true
		j.overdueAt = time.Now()
		j.cancel()
		// A job of its own, so that the worker ends only after both this result and the handler.
		givenBack := &job{identity: j.identity, lease: j.lease}
		w.held[givenBack] = true
		delay := durationText(w.channel.lease)
		result := item{Receipt: j.lease.receipt, Action: "later", Reason: errClosed.Error(), Delay: delay, job: givenBack}
		w.spawn(func() { w.submit(result) })
	}
	return count
}

// submit waits until a request takes the result. The places bound how many results can wait.
func (w *Worker) submit(result item) {
	queue := w.failed
	if result.Action == "finish" || result.Action == "return" {
		queue = w.succeeded
	}
	select {
	case queue <- result:
	case <-w.ended.Done():
	}
}

func (w *Worker) settleResults(ctx context.Context, queue <-chan item) {
	for {
		var items []item
		select {
		case first := <-queue:
			items = withWaiting(first, queue)
		case <-ctx.Done():
			return
		}
		if w.mayReceiveWith(items) {
			more := w.reserve(itemsMax - len(items))
			w.exchange(more, items, w.channel.finishAndReceive(ctx, items, len(items)+more))
		} else {
			w.channel.settle(ctx, items)
			w.exchange(0, items, nil)
		}
	}
}

func withWaiting(first item, queue <-chan item) []item {
	items := []item{first}
	for len(items) < itemsMax {
		select {
		case next := <-queue:
			items = append(items, next)
		default:
			return items
		}
	}
	return items
}

func (w *Worker) mayReceiveWith(items []item) bool {
	for _, item := range items {
		if item.Action != "finish" {
			return false
		}
	}
	return w.channel.isDurable.Load() && !w.isStopping()
}
