package pawl;

import java.io.IOException;
import java.nio.channels.SocketChannel;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Arrays;
import java.util.HashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Objects;
import javax.net.ssl.SSLContext;

/**
 * Connects to a cluster.
 *
 * <pre>{@code
 * try (Client client = Pawl.connect(); Lock lock = client.lock("report")) {
 *   while (lock.isHeld()) {
 *     lock.put("reports/today", nextPart());
 *   }
 * }
 * }</pre>
 */
public final class Pawl {
  private Pawl() {}

  /** Returns a client configured from pawlctl's environment variables. See {@link Builder}. */
  public static Client connect() {
    return builder().connect();
  }

  /** Returns a builder, for options that do not come from the environment. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * The options of a client. An option that is not set is read from the environment variable {@code
   * PAWLCTL_X}, or else {@code ETCDCTL_X}, where X is ENDPOINTS, USER, PASSWORD, CACERT, CERT, KEY,
   * INSECURE_TRANSPORT or INSECURE_SKIP_TLS_VERIFY. If the endpoints are not set, the two prefixes
   * must not name different ones.
   */
  public static final class Builder {
    private final Map<String, String> given = new HashMap<>();
    private Map<String, String> environment = System.getenv();
    private Duration timeout = Duration.ofSeconds(5);
    private SSLContext sslContext;

    private Builder() {}

    /**
     * Sets the members, as {@code host}, {@code host:port} or URLs. Each argument may be a
     * comma-separated list. The default is 127.0.0.1:2379. An endpoint without a scheme uses TLS if
     * any TLS option is set.
     */
    public Builder endpoints(String... endpoints) {
      return set("ENDPOINTS", String.join(",", endpoints));
    }

    /**
     * Sets the timeout for a call, including its retries. The default is 5 s. Each attempt gets a
     * third of it.
     */
    public Builder timeout(Duration timeout) {
      if (timeout.toMillis() <= 0 || timeout.toDays() > 0) {
        throw new IllegalArgumentException("the timeout must be at least 1 ms and less than 1 day");
      }
      this.timeout = timeout;
      return this;
    }

    /** Sets the PEM file with the CAs of the members. By default, the JVM's CAs are trusted. */
    public Builder ca(Path file) {
      return set("CACERT", file.toString());
    }

    /**
     * Sets the PEM file with the client certificate for mTLS. If no user logs in, the certificate
     * identifies the user.
     */
    public Builder cert(Path file) {
      return set("CERT", file.toString());
    }

    /**
     * Sets the PEM file with the unencrypted key of that certificate: PKCS #8, PKCS #1 or SEC 1.
     */
    public Builder key(Path file) {
      return set("KEY", file.toString());
    }

    /** Sets the context for TLS. It replaces the CA, the certificate and the key. */
    public Builder sslContext(SSLContext context) {
      sslContext = Objects.requireNonNull(context);
      return this;
    }

    /** Sets the user who logs in. Without a password, this must be {@code name:password}. */
    public Builder user(String user) {
      return set("USER", user);
    }

    /** Sets the password of the user. */
    public Builder password(String password) {
      return set("PASSWORD", password);
    }

    /** Replaces the environment of the process. With an empty map, no variable has an effect. */
    public Builder environment(Map<String, String> variables) {
      environment = Map.copyOf(variables);
      return this;
    }

    /**
     * Returns the client. It sends nothing before its first call.
     *
     * @throws IllegalArgumentException if an option is wrong, or a file cannot be used
     * @throws UnavailableException if the process is out of threads or file descriptors
     */
    public Client connect() {
      checkEndpointVariables();
      Tls tls = tls();
      boolean useTls = tls != null || !flag("INSECURE_TRANSPORT", true);
      String list = Objects.requireNonNullElse(option("ENDPOINTS"), "127.0.0.1:2379");
      if (list.contains("@")) { // The error for a malformed endpoint would quote the password.
        throw new IllegalArgumentException("an endpoint must not contain a user or a password");
      }
      List<Endpoint> endpoints =
          Arrays.stream(list.split(",", -1)).map(url -> new Endpoint(url.strip(), useTls)).toList();
      if (tls == null && endpoints.stream().anyMatch(endpoint -> endpoint.usesTls)) {
        tls = new Tls(() -> Tls.context(null, null, null, false), false, null, null, null);
      }
      try {
        // Initializing these classes needs file descriptors, and the JVM never retries a failed
        // initialization, so do it now.
        SocketChannel.open().close();
        Json.parse("{}");
        return new Client(new Transport(endpoints, tls, timeout, credentials()));
      } catch (IOException | OutOfMemoryError e) {
        throw new UnavailableException("cannot create the client: " + e.getMessage(), e);
      }
    }

    private Builder set(String name, String value) {
      given.put(name, Objects.requireNonNull(value));
      return this;
    }

    /** Returns an option, or null. */
    private String option(String name) {
      if (given.containsKey(name)) {
        return given.get(name);
      }
      String own = variable("PAWLCTL_" + name);
      return own != null ? own : variable("ETCDCTL_" + name);
    }

    /** Returns a variable, or null if it is unset or empty. */
    private String variable(String name) {
      return environment.getOrDefault(name, "").isEmpty() ? null : environment.get(name);
    }

    /** Fails if the environment is ambiguous; see pawlctl(1), ENVIRONMENT. */
    private void checkEndpointVariables() {
      String conflict = "PAWLCTL_ENDPOINTS and %s may name different clusters; unset one of them";
      String own = variable("PAWLCTL_ENDPOINTS");
      String etcd = variable("ETCDCTL_ENDPOINTS");
      if (own == null || given.containsKey("ENDPOINTS")) {
        return;
      }
      if (etcd != null && !etcd.equals(own)) {
        throw new IllegalArgumentException(conflict.formatted("ETCDCTL_ENDPOINTS"));
      }
      if (variable("ETCDCTL_DISCOVERY_SRV") != null) {
        throw new IllegalArgumentException(conflict.formatted("ETCDCTL_DISCOVERY_SRV"));
      }
    }

    private boolean flag(String name, boolean byDefault) {
      String value = option(name);
      return switch (value == null ? "" : value.toLowerCase(Locale.ROOT)) {
        case "" -> byDefault;
        case "true", "t", "1" -> true;
        case "false", "f", "0" -> false;
        default ->
            throw new IllegalArgumentException(name + " must be true or false, not " + value);
      };
    }

    /** Returns the TLS configuration, or null if no TLS option is set. */
    private Tls tls() {
      if (sslContext != null) {
        SSLContext fixed = sslContext;
        return new Tls(() -> fixed, false);
      }
      String ca = option("CACERT");
      String cert = option("CERT");
      String key = option("KEY");
      boolean skipVerify = flag("INSECURE_SKIP_TLS_VERIFY", false);
      boolean hasNoFile = ca == null && cert == null && key == null;
      if (hasNoFile && !skipVerify) {
        return null;
      }
      return new Tls(() -> Tls.context(ca, cert, key, skipVerify), skipVerify, ca, cert, key);
    }

    /** Returns the login request, or null. */
    private Json credentials() {
      String user = option("USER");
      if (user == null || user.isEmpty()) {
        return null;
      }
      String password = option("PASSWORD");
      String[] parts = password == null ? user.split(":", 2) : new String[] {user, password};
      if (parts.length < 2) {
        throw new IllegalArgumentException("no password was given for user \"" + user + "\"");
      }
      if ((parts[0] + parts[1]).contains("\0")) {
        throw new IllegalArgumentException(
            "the user and the password must not contain a zero byte");
      }
      return new Json().with("name", parts[0]).with("password", parts[1]);
    }
  }
}
