import com.google.gson.Gson;
import nsquorum.Client;
import nsquorum.Message;
import nsquorum.Refused;

/** A worker of the channel java, for prove_workers.py. */
class Billing {
    record Invoice(int number, long handler_ms) {}

    private static final Gson GSON = new Gson();

    private static void book(Message message) throws InterruptedException {
        Invoice invoice = GSON.fromJson(message.text(), Invoice.class);
        // Unlike println, this is one write.
        System.out.print("java start " + invoice.number + "\n");
        Thread.sleep(invoice.handler_ms);
        System.out.print("java end " + invoice.number + "\n");
    }

    public static void main(String[] arguments) throws Refused {
        Client.fromEnvironment().worker("invoices", "java", Billing::book).concurrency(8).run();
    }
}
