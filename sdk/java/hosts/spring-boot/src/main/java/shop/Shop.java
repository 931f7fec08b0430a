package shop;

import dev.tidemill.Client;
import dev.tidemill.ConsumeOptions;
import dev.tidemill.Settings;
import dev.tidemill.Subscription;
import java.time.Duration;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.autoconfigure.condition.ConditionalOnProperty;
import org.springframework.context.annotation.Bean;

/** Publishes the orders that arrive over HTTP, and consumes them. */
@SpringBootApplication
public class Shop {
  // The settings come from the TIDEMILL_* variables. Spring closes the client after the web server.
  @Bean
  Client tidemill() {
    return Client.connect(new Settings().closeTimeout(Duration.ofSeconds(10)));
  }

  // Spring only asks the consumer to stop. Closing the client waits for it, with the time limit.
  @Bean(destroyMethod = "stop")
  @ConditionalOnProperty(name = "shop.consume", matchIfMissing = true)
  Subscription billing(Client client) {
    var options = ConsumeOptions.topics("orders").group("billing").waitForCreation();
    return client.consume(options, order -> System.out.println("billed " + order.text()));
  }

  /** Runs until SIGTERM. */
  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }
}
