package nsquorum;

/** Follows the attempts of a call. A worker needs that, and a publish does not. */
interface Caller {
    Caller PLAIN = new Caller() {};

    /** Returns what the next attempt sends. */
    default Request prepare(Request request) {
        return request;
    }

    default void answered(Request sent) {}

    default void failed(Request sent, Node node, Failure failure) {}

    /** Most nodes have denied the request. Returns whether the call keeps trying. */
    default boolean outlasts(Refused denial) {
        return false;
    }
}
