package nsquorum;

import java.util.OptionalInt;

/**
 * All messages are stored, now or earlier.
 *
 * @param duplicates how many were stored before; empty if the node did not say
 */
public record PublishedBatch(OptionalInt duplicates) {}
