package nsquorum

// submit lets a result wait for the request before it, so that results share requests. It needs the lock.
func (w *Worker) submit(result item) {
	w.results = append(w.results, result)
	if items := w.results; len(items) == itemsMax {
		// A full request gains nothing by waiting. The worker's places bound how many are under way.
		w.results = nil
		w.spawn(func() { w.settle(items) })
	} else if !w.isSettling {
		w.isSettling = true
		w.spawn(w.settleResults)
	}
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

func (w *Worker) settle(items []item) {
	asked := w.pollWith(items)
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
