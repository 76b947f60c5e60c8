import com.github.brainlag.nsq.NSQProducer;

/** Publishes with the defaults of com.github.brainlag:nsq-client. */
public final class WithBrainlag {
    public static void main(String[] arguments) throws Exception {
        String[] address = arguments[0].split(":");
        String topic = arguments[1];
        String way = arguments[2];
        NSQProducer producer = new NSQProducer().addAddress(address[0], Integer.parseInt(address[1])).start();
        Calls.makeAll(switch (way) {
            case "single" -> bodies -> producer.produce(topic, bodies.get(0));
            case "batches" -> bodies -> producer.produceMulti(topic, bodies);
            default -> throw new IllegalArgumentException("unknown way to publish: " + way);
        });
    }
}
