package nsquorum;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;

/** One run of a worker: it receives, runs handlers, extends leases and settles. */
final class WorkerThreads {
    private static final long CHECK_MS = 100;
    // How long a close waits for the messages of cancelled handlers to go back.
    private static final long GIVE_BACK_MS = 1000;

    private interface Task {
        void run() throws Exception;
    }

    private final WorkerSettings settings;
    private final Contact contact;
    private final Pace pace;
    private final Channel channel;
    private final HandlerRunner runner;
    private final Places places;
    private final AtomicBoolean isStopping;
    private final ExecutorService threads = Executors.newCachedThreadPool(this::newThread);
    // Apart, because a node that has no room for a retry fails the whole request.
    private final BlockingQueue<Settlement> succeeded = new LinkedBlockingQueue<>();
    private final BlockingQueue<Settlement> failed = new LinkedBlockingQueue<>();
    private final CountDownLatch ended = new CountDownLatch(1);
    private final AtomicReference<Throwable> fatal = new AtomicReference<>();

    WorkerThreads(Cluster cluster, WorkerSettings settings, HandlerRunner runner, AtomicBoolean isStopping) {
        this.settings = settings;
        this.contact = new Contact(settings, cluster.nodes().size());
        this.pace = new Pace(settings.concurrency());
        this.channel = new Channel(cluster, settings, contact, pace);
        this.runner = runner;
        this.places = new Places(settings.concurrency(), pace, isStopping::get, succeeded::add);
        this.isStopping = isStopping;
    }

    void run() {
        start(this::extend);
        start(this::watchHandlers);
        start(this::watchWaiting);
        start(() -> settle(succeeded));
        start(() -> settle(failed));
        start(this::receive);
        boolean wasInterrupted = false;
        while (ended.getCount() > 0) {
            try {
                ended.await();
            } catch (InterruptedException interrupt) {
                wasInterrupted = true;
                isStopping.set(true);
            }
        }
        isStopping.set(true);
        threads.shutdownNow();
        if (wasInterrupted) {
            Thread.currentThread().interrupt();
        }
        Throwable error = fatal.get();
        if (error instanceof Refused refusal) {
            throw refusal;
        }
        if (error instanceof Stuck stuck) {
            throw stuck;
        }
        if (error != null) {
            throw new IllegalStateException("the worker has failed", error);
        }
    }

    /** Cancels the handlers that outlast the timeout. Returns whether the worker has ended. */
    boolean close(long timeoutMs) throws InterruptedException {
        if (ended.await(timeoutMs, TimeUnit.MILLISECONDS)) {
            return true;
        }
        List<Settlement> givenBack = places.cancelHandlers(Duration.ofMillis(settings.leaseMs()));
        if (givenBack.isEmpty()) {
            return false;
        }
        failed.addAll(givenBack);
        Log.warning("close has cancelled %d handlers of %s/%s, whose messages go back",
                givenBack.size(), settings.topic(), settings.channel());
        return ended.await(GIVE_BACK_MS, TimeUnit.MILLISECONDS);
    }

    /** Does not wait for a handler that has called {@code System.exit}, because that call waits for this one. */
    void stopForShutdown() {
        isStopping.set(true);
        while (ended.getCount() > 0 && !places.areAllExiting()) {
            Time.pause(CHECK_MS);
        }
    }

    void returnStale() {
        places.returnStale();
    }

    Health health() {
        Health health = contact.health();
        // After an error the worker takes no more messages, however long its last handlers run.
        if (ended.getCount() == 0 || fatal.get() != null) {
            return new Health(Health.State.STOPPED, Optional.ofNullable(fatal.get()).or(health::lastError));
        }
        if (health.state() == Health.State.WORKING && places.seemAllHung(settings.handlerTimeoutMs())) {
            return new Health(Health.State.STUCK, health.lastError());
        }
        return health;
    }

    private Thread newThread(Runnable task) {
        var thread = new Thread(task, "nsquorum-worker");
        // After Stuck, the handlers that hang must not keep the JVM from exiting.
        if (settings.handlerTimeoutMs() != Time.NEVER) {
            thread.setDaemon(true);
        }
        return thread;
    }

    private void start(Task task) {
        threads.execute(() -> {
            try {
                task.run();
            } catch (Throwable error) {
                // After the end, each task fails by its interrupt.
                if (ended.getCount() > 0) {
                    fatal.compareAndSet(null, error);
                    ended.countDown();
                }
            }
        });
    }

    private void receive() throws InterruptedException {
        for (int count = places.awaitAndReserve(); count > 0; count = places.awaitAndReserve()) {
            List<Delivery> deliveries = List.of();
            try {
                deliveries = channel.receive(count, isStopping::get);
            } catch (Refused refusal) {
                fatal.compareAndSet(null, refusal);
                isStopping.set(true);
            }
            begin(places.refill(count, List.of(), deliveries));
        }
        places.awaitNoJobs();
        channel.reportUnansweredPolls();
        ended.countDown();
    }

    private void begin(List<Job> jobs) {
        jobs.forEach(job -> start(() -> handleFrom(job)));
    }

    private void handleFrom(Job first) {
        Job job = first;
        while (job != null) {
            if (job.lease().mayBeLost()) {
                job = places.skip(job);
                continue;
            }
            long beganAt = System.nanoTime();
            Settlement settlement = runner.run(job);
            pace.noteHandler(System.nanoTime() - beganAt);
            // Before the result goes out, so that the message which it fetches finds the handler free.
            job = places.next(job);
            submit(settlement);
        }
    }

    private void submit(Settlement settlement) {
        if (settlement.job().isGivenBack()) {
            places.release(List.of(settlement));
        } else if (settlement.action() == Settlement.Action.FINISH) {
            succeeded.add(settlement);
        } else {
            failed.add(settlement);
        }
    }

    private void settle(BlockingQueue<Settlement> ready) throws InterruptedException {
        while (true) {
            List<Settlement> settlements = new ArrayList<>();
            settlements.add(ready.take());
            ready.drainTo(settlements, Channel.ITEMS_MAX - 1);
            if (!finishAndReceive(settlements)) {
                channel.settle(settlements);
                places.release(settlements);
            }
        }
    }

    /** A busy worker needs only this request. Returns whether it has settled the jobs. */
    private boolean finishAndReceive(List<Settlement> settlements) {
        boolean areFinishes = settlements.stream().allMatch(one -> one.action() == Settlement.Action.FINISH);
        if (!areFinishes || !channel.takesResultsWithPolls() || isStopping.get()) {
            return false;
        }
        int count = places.reserve(settlements.size());
        if (count == 0) {
            return false;
        }
        Optional<List<Delivery>> deliveries = channel.settleAndReceive(settlements, count);
        List<Settlement> settled = deliveries.isPresent() ? settlements : List.of();
        begin(places.refill(Math.max(0, count - settlements.size()), settled, deliveries.orElse(List.of())));
        return deliveries.isPresent();
    }

    private void extend() throws InterruptedException {
        while (true) {
            Thread.sleep(CHECK_MS);
            List<Lease> due = places.jobs().stream().filter(Job::isExtensionDue).map(Job::lease).toList();
            for (int first = 0; first < due.size(); first += Channel.ITEMS_MAX) {
                channel.extend(due.subList(first, Math.min(due.size(), first + Channel.ITEMS_MAX)));
            }
        }
    }

    /** Apart from the tasks that can wait for a node or a logger. */
    private void watchWaiting() throws InterruptedException {
        while (true) {
            Thread.sleep(CHECK_MS);
            places.returnStale();
        }
    }

    /** Apart from the extensions, which can wait for a node. */
    private void watchHandlers() throws InterruptedException {
        while (!places.areAllOverdueFor(settings.leaseMs())) {
            Thread.sleep(CHECK_MS);
            for (Job job : places.running()) {
                String id = job.delivery().id();
                if (job.cancelAfter(settings.handlerTimeoutMs())) {
                    Log.warning("the handler of message %s of %s is overdue, and is interrupted", id, settings.topic());
                }
                if (job.takeLossReport()) {
                    Log.warning("lost the lease of message %s of %s while its handler runs", id, settings.topic());
                }
            }
        }
        throw new Stuck("all handlers of %s/%s are overdue, and have not ended within one lease"
                .formatted(settings.topic(), settings.channel()));
    }
}
