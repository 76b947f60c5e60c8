package nsquorum

import "time"

const (
	// The most messages that a worker holds beyond its Concurrency.
	aheadMax = 200
	// A slow answer must not make a worker hoard messages.
	roundTripMax = 50 * time.Millisecond
	// A message that has waited so long for a handler goes back, because another worker may be idle.
	waitMax = 200 * time.Millisecond
)

// ahead is how many messages the handlers begin within two round trips. Like all of this file, it needs the lock.
func (w *Worker) ahead() int {
	if w.options.Concurrency == 1 || w.handlerTime == 0 || !w.channel.allowsPrefetch.Load() {
		return 0
	}
	return int(smaller(aheadMax, w.timeAhead(time.Duration(w.channel.roundTrip.Load()))/w.handlerTime))
}

// timeAhead is the time that all handlers together have in two round trips.
func (w *Worker) timeAhead(roundTrip time.Duration) time.Duration {
	return time.Duration(w.options.Concurrency) * 2 * smaller(roundTrip, roundTripMax)
}

// noteHandlerTime lets the estimate rise at once, and fall slowly. It is never 0 again, even with a coarse clock.
func (w *Worker) noteHandlerTime(took time.Duration) {
	w.handlerTime = larger(took+1, w.handlerTime*7/8+took/8)
}

// dispatch gives each free handler the oldest waiting message. It gives back what has waited too long, and all at a stop.
func (w *Worker) dispatch() {
	for len(w.waiting) > 0 {
		j := w.waiting[0]
		switch {
		case w.isStopping():
			w.returnUnstarted(j)
		case w.running < w.options.Concurrency:
			w.running++
			w.spawn(func() { w.handle(j) })
		case time.Since(j.arrivedAt) >= waitMax:
			w.returnUnstarted(j)
			// With this estimate, the worker fetches no more ahead.
			w.handlerTime = larger(w.handlerTime, w.timeAhead(roundTripMax)+1)
		default:
			return
		}
		// The array must not keep the body alive.
		w.waiting[0], w.waiting = nil, w.waiting[1:]
	}
}

func (w *Worker) returnUnstarted(j *job) {
	j.isWaiting = false
	w.submit(item{Receipt: j.lease.receipt, Action: "return", job: j})
}
