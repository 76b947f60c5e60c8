import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.IOException;
import java.util.Arrays;
import java.util.List;

/** The input and the output of both Java programs, as ../publishing.py describes them. */
final class Calls {
    interface Publish {
        void call(List<byte[]> bodies) throws Exception;
    }

    static void makeAll(Publish publish) throws IOException {
        // Nothing is parsed or printed between the calls, so that they all fall within one delay of nsq-j's buffer.
        List<List<byte[]>> calls = new String(System.in.readAllBytes(), UTF_8).lines().map(Calls::bodiesOf).toList();
        Exception[] errors = new Exception[calls.size()];
        for (int call = 0; call < calls.size(); call++) {
            try {
                publish.call(calls.get(call));
            } catch (Exception error) {
                errors[call] = error;
            }
        }
        for (int call = 0; call < calls.size(); call++) {
            System.out.println(call + " " + (errors[call] == null ? "OK" : describe(errors[call])));
        }
    }

    private static List<byte[]> bodiesOf(String line) {
        return Arrays.stream(line.split("\t")).map(body -> body.getBytes(UTF_8)).toList();
    }

    private static String describe(Throwable error) {
        String text = error.getClass().getSimpleName() + ": " + String.valueOf(error.getMessage()).replace('\n', ' ');
        return error.getCause() == null ? text : text + ", caused by " + describe(error.getCause());
    }
}
