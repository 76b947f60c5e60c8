import com.sproutsocial.nsq.Publisher;

/** Publishes with nsq-j's defaults. It never stops the publisher, because stop() would send the buffer early. */
public final class WithNsqJ {
    public static void main(String[] arguments) throws Exception {
        String address = arguments[0];
        String topic = arguments[1];
        String way = arguments[2];
        Publisher publisher = way.equals("failover") ? new Publisher(address, address) : new Publisher(address);
        Calls.makeAll(switch (way) {
            case "single" -> bodies -> publisher.publish(topic, bodies.get(0));
            case "batches" -> bodies -> publisher.publish(topic, bodies);
            case "buffered", "failover" -> bodies -> publisher.publishBuffered(topic, bodies.get(0));
            default -> throw new IllegalArgumentException("unknown way to publish: " + way);
        });
    }
}
