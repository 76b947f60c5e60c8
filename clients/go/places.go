package nsquorum

import (
	"context"
	"time"
)

// receiveMessages keeps the worker's places filled. It returns once the worker has stopped and holds no message.
func (w *Worker) receiveMessages(ctx context.Context) {
	for !w.isStopping() {
		count, _ := w.reserve(0)
		if count <= 0 {
			w.changed.wait(ctx)
			continue
		}
		deliveries, err := w.channel.receive(ctx, count, w.stopping.Done())
		if err != nil {
			w.fail(err)
		}
		w.exchange(count, nil, deliveries)
	}
	for ctx.Err() == nil && w.holdsMessages() {
		w.changed.wait(ctx)
	}
	w.channel.reportUnanswered(ctx)
}

// A wakeUp remembers one signal, so that none is lost between a look at the state and the wait.
type wakeUp chan struct{}

func newWakeUp() wakeUp { return make(wakeUp, 1) }

func (c wakeUp) wait(ctx context.Context) {
	select {
	case <-c:
	case <-ctx.Done():
	}
}

func (c wakeUp) signal() {
	select {
	case c <- struct{}{}:
	default:
	}
}

func (w *Worker) holdsMessages() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.held) > 0
}

// reserve returns how many messages a poll may ask for, if it settles so many itself. It sets the free places among them
// aside. The worker has a place for each handler, and for each message that it may fetch ahead.
func (w *Worker) reserve(settling int) (count, reserved int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	count = smaller(itemsMax, w.options.Concurrency+w.ahead()-len(w.held)-w.reserved+settling)
	reserved = larger(0, count-settling)
	w.reserved += reserved
	return count, reserved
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
	w.changed.signal()
}

// take needs the lock.
func (w *Worker) take(delivered delivery) {
	key := identityOf(&delivered.Message)
	lease := w.newLease(delivered.Receipt, delivered.leasedAt, w.channel.lease)
	switch known := w.newest[key]; {
	case known != nil && known.isWaiting:
		known.lease, known.message = lease, &delivered.Message
		return
	case known != nil && known.mayTakeOver(delivered):
		known.lease = lease
		return
	}
	j := &job{identity: key, message: &delivered.Message, lease: lease, ctx: valuesOnly{w.stopping}}
	w.held[j] = true
	w.newest[key] = j
	switch {
	// The poll may be older than the stop.
	case w.isStopping():
		w.giveBack(j)
	case w.running < w.options.Concurrency:
		w.beginJob(j)
	default:
		j.isWaiting, j.arrivedAt = true, time.Now()
		w.waiting = append(w.waiting, j)
	}
}

// beginJob needs the lock.
func (w *Worker) beginJob(j *job) {
	j.beganAt = time.Now()
	j.isLastAttempt = j.message.IsLastAttempt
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
	w.running++
	w.spawn(func() { w.handle(j) })
}

// giveBackIfEnded frees the handler of a job whose lease has ended before the handler could begin.
func (w *Worker) giveBackIfEnded(j *job) (hasEnded bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !j.lease.hasEnded() {
		return false
	}
	j.cancel()
	j.isRunning = false
	w.running--
	w.giveBack(j)
	w.beginWaiting()
	return true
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
		result.askedDelay = w.channel.lease
		w.submit(result)
	}
	return count
}
