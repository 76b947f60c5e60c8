package nsquorum

import "context"

// A resultQueue has results that wait for the request before them. The worker's lock guards it.
type resultQueue struct {
	items []item
	added wakeUp
}

// submit needs the lock.
func (w *Worker) submit(result item) {
	queue := &w.failed
	if result.Action == "finish" || result.Action == "return" {
		queue = &w.succeeded
	}
	queue.items = append(queue.items, result)
	if len(queue.items) < itemsMax {
		queue.added.signal()
		return
	}
	// A full request gains nothing by waiting. The worker's places bound how many are under way.
	items := queue.take()
	w.spawn(func() { w.settle(w.ended, items) })
}

func (q *resultQueue) take() (items []item) {
	items, q.items = q.items, nil
	return items
}

func (w *Worker) settleResults(ctx context.Context, queue *resultQueue) {
	for ctx.Err() == nil {
		queue.added.wait(ctx)
		w.mu.Lock()
		items := queue.take()
		w.mu.Unlock()
		if len(items) > 0 {
			w.settle(ctx, items)
		}
	}
}

func (w *Worker) settle(ctx context.Context, items []item) {
	if w.mayReceiveWith(items) {
		if count, reserved := w.reserve(len(items)); count > 0 {
			w.exchange(reserved, items, w.channel.finishAndReceive(ctx, items, count))
			return
		}
	}
	w.channel.settle(ctx, items)
	w.exchange(0, items, nil)
}

func (w *Worker) mayReceiveWith(items []item) bool {
	for _, item := range items {
		if item.Action != "finish" {
			return false
		}
	}
	return w.channel.takesResultsWithPolls.Load() && !w.isStopping()
}
