import java.io.IOException;
import java.util.Map;
import javax.security.auth.callback.Callback;
import javax.security.auth.callback.UnsupportedCallbackException;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerExtensionsValidatorCallback;
import org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler;

/** Kafka's own check of a token, which also requires the SASL extensions that Confluent Cloud uses. */
public class PoolValidator extends OAuthBearerValidatorCallbackHandler {
    private static final Map<String, String> REQUIRED = Map.of("logicalCluster", "lkc-1", "identityPoolId", "pool-1");

    @Override
    public void handle(Callback[] callbacks) throws IOException, UnsupportedCallbackException {
        super.handle(callbacks);
        for (Callback callback : callbacks) {
            if (callback instanceof OAuthBearerExtensionsValidatorCallback extensions) {
                REQUIRED.forEach((name, value) -> {
                    if (!value.equals(extensions.inputExtensions().map().get(name))) {
                        extensions.error(name, "expected " + value);
                    }
                });
            }
        }
    }
}
