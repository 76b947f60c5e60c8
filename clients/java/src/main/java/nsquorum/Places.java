package nsquorum;

import java.time.Duration;
import java.util.ArrayList;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.function.BooleanSupplier;

/**
 * A worker's places. Each is free, reserved for the answer to a poll, or has a job. A job keeps its place until it is
 * settled, which bounds the worker's threads and queues.
 */
final class Places {
    // How often a waiting poller looks whether the worker stops.
    private static final long CHECK_MS = 100;

    /** The new jobs of an answer. Those that are {@code unwanted} go back to the channel untried. */
    record Arrivals(List<Job> wanted, List<Job> unwanted) {}

    private final int concurrency;
    private final BooleanSupplier isStopping;
    private final Set<Job> jobs = new LinkedHashSet<>();
    private int reserved;

    Places(WorkerSettings settings, BooleanSupplier isStopping) {
        this.concurrency = settings.concurrency();
        this.isStopping = isStopping;
    }

    /** Waits for free places, reserves them, and returns their number. Returns 0 once the worker stops. */
    synchronized int awaitAndReserve() throws InterruptedException {
        while (!isStopping.getAsBoolean()) {
            int count = reserve(Channel.ITEMS_MAX);
            if (count > 0) {
                return count;
            }
            wait(CHECK_MS);
        }
        return 0;
    }

    /** Reserves free places up to a limit, and returns their number. */
    synchronized int reserve(int countMax) {
        int count = Math.min(countMax, concurrency - jobs.size() - reserved);
        reserved += count;
        return count;
    }

    /** Frees the places of a request, which are reserved or have settled jobs, and gives them to its deliveries. */
    synchronized Arrivals refill(int reservedCount, List<Settlement> settled, List<Delivery> deliveries) {
        reserved -= reservedCount;
        release(settled);
        var arrivals = new Arrivals(new ArrayList<>(), new ArrayList<>());
        for (Delivery delivery : deliveries) {
            if (isAdopted(delivery)) {
                continue;
            }
            var job = new Job(delivery);
            jobs.add(job);
            if (isStopping.getAsBoolean()) {
                job.end();
                arrivals.unwanted().add(job);
            } else {
                arrivals.wanted().add(job);
            }
        }
        return arrivals;
    }

    private boolean isAdopted(Delivery delivery) {
        for (Job job : jobs) {
            if (job.adopt(delivery)) {
                return true;
            }
        }
        return false;
    }

    /** Interrupts the running handlers. Their messages must wait for the delay, because the handlers may go on. */
    synchronized List<Settlement> cancelHandlers(Duration delay) {
        List<Settlement> settlements = new ArrayList<>();
        for (Job job : jobs()) {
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

    synchronized boolean seemAllHung(long timeoutMs) {
        return jobs.size() == concurrency && jobs.stream().allMatch(job -> job.seemsHung(timeoutMs));
    }

    /** Whether overdue handlers have kept the worker for so long from working, or from stopping. */
    synchronized boolean areAllOverdueFor(long durationMs) {
        boolean isBlocked = jobs.size() == concurrency || (isStopping.getAsBoolean() && hasOnlyJobs());
        return isBlocked && jobs.stream().allMatch(job -> job.isOverdueFor(durationMs));
    }

    /** Whether only handlers are left that have called {@code System.exit}. */
    synchronized boolean areAllExiting() {
        return hasOnlyJobs() && jobs.stream().allMatch(Job::isExiting);
    }

    private boolean hasOnlyJobs() {
        return reserved == 0 && !jobs.isEmpty();
    }
}
