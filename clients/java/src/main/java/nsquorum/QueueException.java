package nsquorum;

/** A request has failed. It is unchecked, so that Spring's {@code @Transactional} rolls back. */
public abstract sealed class QueueException extends RuntimeException permits Refused, Unavailable {
    private static final long serialVersionUID = 1;

    private final String code;
    private final String detail;

    QueueException(String code, String detail) {
        super(code + ": " + detail);
        this.code = code;
        this.detail = detail;
    }

    /** Names the cause for programs, such as {@code KEY_REUSED}. */
    public String code() {
        return code;
    }

    /** Explains the cause to people. */
    public String detail() {
        return detail;
    }
}
