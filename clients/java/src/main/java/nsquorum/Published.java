package nsquorum;

import java.util.Optional;

/**
 * The message is stored, now or earlier.
 *
 * @param id empty if the node did not name it, as a forwarding node does not
 * @param isDuplicate whether the topic recognised the dedup key, or an earlier attempt of this call
 */
public record Published(Optional<String> id, boolean isDuplicate) {}
