package nsquorum

import "time"

const (
	renewalsPerLease = 3
	// The pause after a failed renewal.
	renewalPause = time.Second
	// How often a worker looks at its leases and its handlers.
	workerTick       = 100 * time.Millisecond
	lostLeaseWarning = "lost the lease of a message, so another worker may get it"
)

type lease struct {
	receipt string
	endsAt  time.Time
	// It is zero for a lost lease.
	renewAt time.Time
	// A node has answered that the lease is lost, or has reached its limit.
	isEndFinal bool
}

// hasEnded also asks the wall clock, which Round(0) selects, because the monotonic one stops while the machine sleeps.
func (l *lease) hasEnded() bool {
	now := time.Now()
	return !now.Before(l.endsAt) || !now.Round(0).Before(l.endsAt)
}

func (w *Worker) newLease(receipt string, beganAt time.Time, length time.Duration) lease {
	granted := lease{receipt: receipt, endsAt: beganAt.Add(length), isEndFinal: length < w.channel.lease}
	if length > 0 {
		granted.renewAt = beganAt.Add(w.channel.lease / renewalsPerLease)
	}
	return granted
}

func (w *Worker) renewLeases() {
	for {
		select {
		case <-w.ended.Done():
			return
		case <-time.After(workerTick):
		}
		due := w.dueRenewals()
		for first := 0; first < len(due); first += itemsMax {
			w.renew(due[first:smaller(first+itemsMax, len(due))])
		}
	}
}

func (w *Worker) dueRenewals() (due []item) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for j := range w.held {
		if !j.isOverdue && !j.lease.renewAt.IsZero() && time.Now().After(j.lease.renewAt) {
			length := durationText(w.channel.lease)
			due = append(due, item{Receipt: j.lease.receipt, Action: "extend", Lease: length, job: j})
		}
	}
	return due
}

// renew leaves a lease due until a node answers for it, even past its end, because a new leader holds it anew.
func (w *Worker) renew(items []item) {
	interval := w.channel.lease / renewalsPerLease
	askedAt := time.Now()
	answer, err := w.channel.post(w.ended, items, poll{}, interval)
	if err != nil && w.ended.Err() == nil {
		w.log.Warn("cannot extend leases", "error", err)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, item := range items {
		switch {
		case item.job.lease.receipt != item.Receipt:
			// A new delivery has replaced the lease meanwhile.
		case err != nil:
			item.job.lease.renewAt = askedAt.Add(smaller(renewalPause, interval))
		default:
			item.job.lease = w.newLease(item.Receipt, askedAt, answer.granted(i, w.channel.lease))
		}
	}
}

// watchHandlers cancels the handlers that have lost their leases, and notes those that are overdue. It gives back the
// messages that wait for them in vain.
func (w *Worker) watchHandlers() (isStuck bool) {
	var lines postponed
	defer lines.log()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.dispatch()
	hung := 0
	for j := range w.held {
		if j.runsWithoutLease() && !j.isLossLogged {
			j.isLossLogged = true
			j.cancel()
			lines.add(w.log.Warn, lostLeaseWarning, "id", j.identity.id)
		}
		if !j.isRunning || j.overdueAt.IsZero() || time.Now().Before(j.overdueAt) {
			continue
		}
		if !j.isOverdue {
			j.isOverdue = true
			lines.add(w.log.Error, "a handler is overdue, so its lease is left to end", "id", j.identity.id)
		}
		if time.Since(j.overdueAt) >= w.channel.lease {
			hung++
		}
	}
	isEnding := w.isStopping() && w.reserved == 0
	w.isStuck = hung > 0 && hung == len(w.held) && (isEnding || hung >= w.options.Concurrency)
	w.changed.Signal()
	return w.isStuck
}
