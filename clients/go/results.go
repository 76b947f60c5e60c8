package nsquorum

import "context"

// A resultQueue has results that wait for a request. The worker's places bound it, and the worker's lock guards it.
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
	queue.added.signal()
}

func (w *Worker) takeResults(queue *resultQueue) []item {
	w.mu.Lock()
	defer w.mu.Unlock()
	count := smaller(len(queue.items), itemsMax)
	items := queue.items[:count]
	// A copy, so that the array keeps no settled message alive.
	queue.items = append([]item(nil), queue.items[count:]...)
	return items
}

func (w *Worker) settleResults(ctx context.Context, queue *resultQueue) {
	for ctx.Err() == nil {
		if items := w.takeResults(queue); len(items) > 0 {
			w.settle(ctx, items)
		} else {
			queue.added.wait(ctx)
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
	return w.channel.isDurable.Load() && !w.isStopping()
}
