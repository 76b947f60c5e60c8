package nsquorum;

import java.util.concurrent.CompletionException;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.TimeoutException;

/** Runs a worker's handler in a span, and turns the way it ends into a settlement. */
record HandlerRunner(WorkerSettings settings, Tracing tracing, Handler handler, Pace pace) {
    Settlement run(Job job) {
        // After a freeze, another worker may have the message, or the next one of its key.
        if (job.lease().mayBeLost()) {
            return job.returnUnbegun();
        }
        long beganAt = System.nanoTime();
        try {
            runInSpan(job);
            return new Settlement(job, Settlement.Action.FINISH, null);
        } catch (Bury bury) {
            return new Settlement(job, Settlement.Action.BURY, bury);
        } catch (Retry retry) {
            return new Settlement(job, Settlement.Action.RETRY, retry);
        } catch (Throwable error) {
            if (unwrapped(error) instanceof Later later) {
                return new Settlement(job, Settlement.Action.LATER, later);
            }
            Log.error(error, "the handler failed on message %s of %s", job.delivery.id(), settings.topic());
            return new Settlement(job, Settlement.Action.RETRY, error);
        } finally {
            pace.noteHandler(System.nanoTime() - beganAt);
        }
    }

    /** What a task has thrown, without the exceptions that futures put around it. */
    private static Throwable unwrapped(Throwable error) {
        boolean isWrapper = error instanceof CompletionException || error instanceof ExecutionException;
        return isWrapper ? unwrapped(error.getCause()) : error;
    }

    private void runInSpan(Job job) throws Exception {
        Tracing.Active span = tracing.processing(settings.topic(), settings.channel(), job.delivery);
        try {
            span.server(job.delivery.node());
            runHandler(job);
        } catch (Throwable error) {
            span.fail(error, error.getClass().getName());
            throw error;
        } finally {
            span.end();
        }
    }

    private void runHandler(Job job) throws Exception {
        job.begin();
        try {
            handler.handle(job.delivery);
        } finally {
            job.end();
            // An interrupt that the handler has left must not reach a logger or an exporter of spans.
            Thread.interrupted();
            if (job.lease().mayBeLost()) {
                job.reportLoss(settings.topic());
            }
        }
        if (job.isGivenBack()) {
            throw new TimeoutException(Job.CANCELLED_BY_CLOSE);
        }
        // A handler that was interrupted may have skipped its work.
        if (job.isOverdue()) {
            throw new TimeoutException("the handler ran longer than " + settings.handlerTimeoutMs() + " ms");
        }
        if (job.delivery.lossSeen().get()) {
            throw new IllegalStateException("the handler returned after it had seen that its lease was lost");
        }
    }
}
