package nsquorum

import "time"

// submit lets a result wait for the request before it, so that results share requests. It needs the lock.
func (w *Worker) submit(result item) {
	w.results = append(w.results, result)
	w.expectedResults = larger(0, w.expectedResults-1)
	if items := w.results; len(items) == itemsMax {
		// A full request gains nothing by waiting. The worker's places bound how many are under way.
		w.results = nil
		w.spawn(func() { w.settle(items) })
	}
	if w.isBetweenPolls {
		w.changed.Signal()
	} else {
		w.sendResults()
	}
}

// sendResults sends them without the waiting poll. It needs the lock.
func (w *Worker) sendResults() {
	if len(w.results) > 0 && !w.isSettling {
		w.isSettling = true
		w.spawn(w.settleResults)
	}
}

// resultsMayWait says whether there are results that can go with a waiting poll. The worker hears of them only with
// that poll's answer, so they must be safe to repeat, and need no renewal meanwhile. It needs the lock.
func (w *Worker) resultsMayWait() bool {
	answeredBy := time.Now().Add(w.channel.wait())
	for _, result := range w.results {
		if result.Action != "finish" || result.job.lease.renewAt.Before(answeredBy) {
			return false
		}
	}
	return len(w.results) > 0 && w.channel.takesResultsWithPolls.Load()
}

func (w *Worker) settleResults() {
	for items := w.takeResults(); len(items) > 0; items = w.takeResults() {
		w.settle(items)
	}
}

func (w *Worker) takeResults() (items []item) {
	w.mu.Lock()
	defer w.mu.Unlock()
	items, w.results = w.results, nil
	w.isSettling = len(items) > 0
	return items
}

func (w *Worker) settle(items []item) { w.settleWith(w.pollWith(items), items) }

func (w *Worker) settleWith(asked poll, items []item) {
	answer, err := w.channel.post(w.ended, items, asked, settleTimeout)
	if err != nil && asked.count > 0 {
		w.channel.takesResultsWithPolls.Store(false)
		answer, err = w.channel.post(w.ended, items, poll{}, settleTimeout)
	}
	if err != nil {
		w.log.Error("cannot settle messages, which may repeat", "count", len(items), "error", err)
	}
	w.exchange(asked, items, answer)
}

// pollWith asks for nothing if the results must travel alone.
func (w *Worker) pollWith(items []item) poll {
	if !w.channel.takesResultsWithPolls.Load() {
		return poll{}
	}
	for _, item := range items {
		// The poll would take the same message again.
		if item.Action == "return" {
			return poll{}
		}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.reserve(len(items))
}
