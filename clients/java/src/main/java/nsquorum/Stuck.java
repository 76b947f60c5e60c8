package nsquorum;

/** A worker has ended, because its handlers still ran one lease after their {@link Worker#handlerTimeout}. */
public final class Stuck extends RuntimeException {
    private static final long serialVersionUID = 1;

    /** For an application's test doubles. */
    public Stuck(String detail) {
        super(detail);
    }
}
