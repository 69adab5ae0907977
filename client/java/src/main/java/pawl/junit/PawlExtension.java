package pawl.junit;

import org.junit.jupiter.api.extension.ExtensionContext;
import org.junit.jupiter.api.extension.ParameterContext;
import org.junit.jupiter.api.extension.ParameterResolver;
import pawl.Client;
import pawl.testing.TestServer;

/**
 * Gives each JUnit test a separate server, through parameters of the types {@link Client} and
 * {@link TestServer}. The server stops after the test. If a constructor or a {@code @BeforeAll}
 * method asks for a server, all tests in the class share it.
 *
 * <p>Register the extension with {@code @ExtendWith(PawlExtension.class)}. No other class in the
 * library needs JUnit.
 */
public final class PawlExtension implements ParameterResolver {
  private static final ExtensionContext.Namespace NAMESPACE =
      ExtensionContext.Namespace.create(PawlExtension.class);

  /** JUnit closes this at the end of its context. */
  private record Running(TestServer server) implements AutoCloseable {
    @Override
    public void close() {
      server.close();
    }
  }

  /** Creates the extension. JUnit calls this. */
  public PawlExtension() {}

  @Override
  public boolean supportsParameter(ParameterContext parameter, ExtensionContext context) {
    Class<?> type = parameter.getParameter().getType();
    return type == Client.class || type == TestServer.class;
  }

  @Override
  public Object resolveParameter(ParameterContext parameter, ExtensionContext context) {
    TestServer server =
        context
            .getStore(NAMESPACE)
            .computeIfAbsent(Running.class, _ -> new Running(TestServer.start()), Running.class)
            .server();
    return parameter.getParameter().getType() == Client.class ? server.client() : server;
  }
}
