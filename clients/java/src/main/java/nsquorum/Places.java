package nsquorum;

import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Queue;
import java.util.Set;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;

/**
 * A worker's places: its concurrency, and what its pace lets it fetch ahead. Each is free, reserved for the answer to a
 * poll, or has a job. A job waits, runs, and keeps its place until it is settled, which bounds the worker's queues.
 */
final class Places {
    // How often a waiting poller looks whether the worker stops.
    private static final long CHECK_MS = 100;
    // After this time, a message that has not begun is better off with another worker.
    private static final long WAIT_MAX_MS = 200;

    private final int concurrency;
    private final Pace pace;
    private final BooleanSupplier isStopping;
    private final Consumer<Settlement> returns;
    private final Set<Job> jobs = new LinkedHashSet<>();
    private final Set<Job> running = new HashSet<>();
    // Has jobs only while all handlers run.
    private final Queue<Job> waiting = new ArrayDeque<>();
    private int reserved;

    /** {@code returns} gets the jobs that go back untried, and must not block. */
    Places(int concurrency, Pace pace, BooleanSupplier isStopping, Consumer<Settlement> returns) {
        this.concurrency = concurrency;
        this.pace = pace;
        this.isStopping = isStopping;
        this.returns = returns;
    }

    /** Waits for free places, reserves them, and returns their number. Returns 0 once the worker stops. */
    synchronized int awaitAndReserve() throws InterruptedException {
        while (!isStopping.getAsBoolean()) {
            int count = reserve(0);
            if (count > 0) {
                return count;
            }
            wait(CHECK_MS);
        }
        return 0;
    }

    /**
     * Returns how many messages a request may ask for that settles so many jobs. They take the places of these jobs
     * first, and the further places are reserved.
     */
    synchronized int reserve(int settledCount) {
        long room = concurrency + pace.ahead() - jobs.size() - reserved + settledCount;
        int count = (int) Math.max(0, Math.min(Channel.ITEMS_MAX, room));
        reserved += Math.max(0, count - settledCount);
        return count;
    }

    /**
     * Frees the places of a request, which are reserved or have settled jobs, and gives them to its deliveries.
     * Returns the jobs that begin at once.
     */
    synchronized List<Job> refill(int reservedCount, List<Settlement> settled, List<Delivery> deliveries) {
        reserved -= reservedCount;
        release(settled);
        List<Job> beginning = new ArrayList<>();
        for (Delivery delivery : deliveries) {
            if (isAdopted(delivery)) {
                continue;
            }
            var job = new Job(delivery);
            jobs.add(job);
            if (isStopping.getAsBoolean()) {
                returnUnbegun(job);
            } else if (running.size() < concurrency) {
                running.add(job);
                beginning.add(job);
            } else {
                waiting.add(job);
            }
        }
        return beginning;
    }

    /** A job's handler has returned. Returns the job that begins instead, or null. */
    synchronized Job next(Job handled) {
        running.remove(handled);
        for (Job job = waiting.poll(); job != null; job = waiting.poll()) {
            if (!isStopping.getAsBoolean()) {
                running.add(job);
                return job;
            }
            returnUnbegun(job);
        }
        return null;
    }

    /** Gives back a job whose handler must not begin. Returns the job that begins instead, or null. */
    synchronized Job skip(Job unbegun) {
        returnUnbegun(unbegun);
        return next(unbegun);
    }

    /** Gives back the jobs that have waited too long, or all waiting ones once the worker stops. */
    synchronized void returnStale() {
        while (!waiting.isEmpty() && (isStopping.getAsBoolean() || waiting.peek().ageMs() >= WAIT_MAX_MS)) {
            pace.noteStall();
            returnUnbegun(waiting.remove());
        }
    }

    private void returnUnbegun(Job job) {
        job.end();
        returns.accept(new Settlement(job, Settlement.Action.RETURN, null));
    }

    private boolean isAdopted(Delivery delivery) {
        for (Job job : jobs) {
            if (job.delivery().isSameMessage(delivery) && job.adopt(delivery)) {
                return true;
            }
        }
        return false;
    }

    /** Interrupts the running handlers. Their messages must wait for the delay, because the handlers may go on. */
    synchronized List<Settlement> cancelHandlers(Duration delay) {
        List<Settlement> settlements = new ArrayList<>();
        for (Job job : running) {
            if (job.giveBack()) {
                // A job of its own, so that the worker ends only after both this settlement and the handler.
                var givenBack = new Job(job.delivery());
                givenBack.end();
                jobs.add(givenBack);
                var later = new Later(delay, Job.CANCELLED_BY_CLOSE);
                settlements.add(new Settlement(givenBack, Settlement.Action.LATER, later));
            }
        }
        return settlements;
    }

    synchronized void release(List<Settlement> settled) {
        settled.forEach(settlement -> jobs.remove(settlement.job()));
        notifyAll();
    }

    synchronized void awaitNoJobs() throws InterruptedException {
        while (!jobs.isEmpty()) {
            wait();
        }
    }

    synchronized List<Job> jobs() {
        return List.copyOf(jobs);
    }

    synchronized List<Job> running() {
        return List.copyOf(running);
    }

    synchronized boolean seemAllHung(long timeoutMs) {
        return running.size() == concurrency && running.stream().allMatch(job -> job.seemsHung(timeoutMs));
    }

    /** Whether overdue handlers have kept the worker for so long from working, or from stopping. */
    synchronized boolean areAllOverdueFor(long durationMs) {
        boolean isLastOfStop = isStopping.getAsBoolean() && hasOnlyRunning();
        return (running.size() == concurrency || isLastOfStop)
                && running.stream().allMatch(job -> job.isOverdueFor(durationMs));
    }

    /** Whether only handlers are left that have called {@code System.exit}. */
    synchronized boolean areAllExiting() {
        return hasOnlyRunning() && running.stream().allMatch(Job::isExiting);
    }

    private boolean hasOnlyRunning() {
        return reserved == 0 && !running.isEmpty() && jobs.size() == running.size();
    }
}
