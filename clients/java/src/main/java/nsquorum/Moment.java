package nsquorum;

/** A time by two clocks, because the monotonic one stops while the machine sleeps, and the wall clock can go back. */
record Moment(long monotonicMs, long wallMs) {
    static Moment now() {
        return new Moment(Time.now(), System.currentTimeMillis());
    }

    long ageMs() {
        return Math.max(Time.now() - monotonicMs, System.currentTimeMillis() - wallMs);
    }
}
