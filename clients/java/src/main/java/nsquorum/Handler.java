package nsquorum;

/** What a worker does with each message. */
@FunctionalInterface
public interface Handler {
    /**
     * Returning finishes the message, so do not leave work to another thread. An exception retries it, with its text
     * as the reason; {@link Retry}, {@link Later} and {@link Bury} choose.
     */
    void handle(Message message) throws Exception;
}
