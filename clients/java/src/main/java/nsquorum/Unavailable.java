package nsquorum;

/** Keep the message, and publish it again with the same client and options, which stores it once. */
public final class Unavailable extends QueueException {
    private static final long serialVersionUID = 1;

    private final boolean mayBeStored;

    /** For an application's test doubles. */
    public Unavailable(String code, String detail, boolean mayBeStored) {
        super(code, detail);
        this.mayBeStored = mayBeStored;
    }

    /** If false, this call has stored nothing. */
    public boolean mayBeStored() {
        return mayBeStored;
    }
}
