package billing;

import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import javax.sql.DataSource;
import org.springframework.context.ApplicationListener;
import org.springframework.context.event.ContextClosedEvent;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.stereotype.Component;

/** Holds back the booking of an invoice that says "slow", until the application is shutting down. */
@Component
class SlowDatabase extends JdbcTemplate implements ApplicationListener<ContextClosedEvent> {
    // An application that does not wait for its handlers closes its pool in this time.
    private static final long HOLD_S = 3;

    private final CompletableFuture<Void> released = new CompletableFuture<>();

    SlowDatabase(DataSource pool) {
        super(pool);
    }

    @Override
    public void onApplicationEvent(ContextClosedEvent closing) {
        released.completeOnTimeout(null, HOLD_S, TimeUnit.SECONDS);
    }

    @Override
    public int update(String sql, Object... values) {
        if (sql.contains("booked") && values[1].toString().contains("slow")) {
            System.out.println("holding a booking");
            released.join();
        }
        return super.update(sql, values);
    }
}
