import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.List;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.CountDownLatch;
import nsquorum.Client;
import nsquorum.Refused;
import nsquorum.Unavailable;
import nsquorum.Worker;

/** Works through the Java library. drivers.py describes its input and output. */
final class Load {
    private static final int NUMBER_START = 12;
    private static final int NUMBER_DIGITS = 24;

    record Order(String[] servers, String topic, String bodies, int count, int places, int handlerMs) {}

    public static void main(String[] arguments) throws IOException, InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });
        var gson = new Gson();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line = input.readLine(); line != null; line = input.readLine()) {
            Order order = gson.fromJson(line, Order.class);
            List<String> lines = order.bodies.isEmpty() ? List.of() : Files.readAllLines(Path.of(order.bodies));
            List<byte[]> bodies = lines.stream().map(body -> body.getBytes(StandardCharsets.UTF_8)).toList();
            Collection<Integer> numbers = new ConcurrentLinkedQueue<>();
            try (Client queue = Client.builder(order.servers).build()) {
                System.out.println("ready");
                input.readLine();
                if (bodies.isEmpty()) {
                    drain(queue, order, numbers);
                } else {
                    publish(queue, order, bodies);
                }
            }
            System.out.println(gson.toJson(numbers));
        }
    }

    private static void drain(Client queue, Order order, Collection<Integer> numbers) throws InterruptedException {
        var left = new CountDownLatch(order.count);
        Worker worker = queue.worker(order.topic, "c", message -> {
            if (order.handlerMs > 0) {
                Thread.sleep(order.handlerMs);
            }
            String number = new String(message.body(), NUMBER_START, NUMBER_DIGITS, StandardCharsets.UTF_8);
            numbers.add(Integer.parseInt(number));
            left.countDown();
        });
        worker.concurrency(order.places).start();
        left.await();
        System.out.println("done");
        if (!worker.close(Duration.ofSeconds(30))) {
            throw new IllegalStateException("the worker does not end");
        }
    }

    private static void publish(Client queue, Order order, List<byte[]> bodies) throws InterruptedException {
        List<Thread> publishers = new ArrayList<>();
        for (int place = 0; place < order.places; place++) {
            int first = place;
            publishers.add(new Thread(() -> {
                try {
                    for (int number = first; number < order.count; number += order.places) {
                        queue.publish(order.topic, bodies.get(number));
                    }
                } catch (Refused | Unavailable error) {
                    throw new IllegalStateException(error);
                }
            }));
        }
        publishers.forEach(Thread::start);
        for (Thread publisher : publishers) {
            publisher.join();
        }
        System.out.println("done");
    }
}
