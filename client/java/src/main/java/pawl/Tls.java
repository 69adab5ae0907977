package pawl;

import static java.nio.charset.StandardCharsets.ISO_8859_1;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.AlgorithmConstraints;
import java.security.AlgorithmParameters;
import java.security.CryptoPrimitive;
import java.security.GeneralSecurityException;
import java.security.Key;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.PublicKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.interfaces.RSAKey;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Arrays;
import java.util.Base64;
import java.util.List;
import java.util.Set;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManager;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509TrustManager;

/**
 * Sets up TLS on connections, reloading the PEM files each time or else using the last valid ones.
 */
final class Tls {
  private static final Pattern KEY =
      Pattern.compile("-----BEGIN (RSA |EC |)PRIVATE KEY-----([A-Za-z0-9+/=\\s]+)-----END");

  /** Members accept such a block in a CA file, but the JDK takes every block for a certificate. */
  private static final Pattern REVOCATION_LIST =
      Pattern.compile("-----BEGIN X509 CRL-----[^-]*-----END X509 CRL-----");

  private static final Integer DNS_NAME = 2; // the type of an alternative name

  // In DER, an element is a tag, a length and the content. A length from 0x80 on has the long form:
  // its first byte is LONG_FORM plus the number of the bytes that follow.
  private static final int INTEGER = 0x02;
  private static final int OCTET_STRING = 0x04;
  private static final int SEQUENCE = 0x30;
  private static final int LONG_FORM = 0x80;

  private final Supplier<SSLContext> source;
  private final boolean skipVerify;
  private final String[] files;
  private List<String> lastContents;
  private volatile SSLContext lastGood;

  /**
   * Creates an instance. {@code source} builds a context from the files, each of which may be null.
   * Without a list of files, the context is the application's, and keeps its own rules.
   */
  Tls(Supplier<SSLContext> source, boolean skipVerify, String... files) {
    this.source = source;
    this.skipVerify = skipVerify;
    this.files = files;
    reload();
  }

  private synchronized void reload() {
    List<String> contents = Arrays.stream(files).map(Tls::contentOf).toList();
    if (!contents.equals(lastContents)) {
      lastGood = source.get();
      lastContents = contents;
    }
  }

  private static String contentOf(String file) {
    try {
      return file == null ? "" : Files.readString(Path.of(file), ISO_8859_1);
    } catch (IOException _) {
      return ""; // The source reports the error.
    }
  }

  /** Does the handshake, and verifies the name of the server. */
  Socket secure(Socket plain, String host) throws IOException {
    try {
      reload();
    } catch (IllegalArgumentException e) {
      Background.warn(
          "TLS reload failed; still using the previous certificates: " + e.getMessage(), null);
    }
    var socket =
        (SSLSocket) lastGood.getSocketFactory().createSocket(plain, host, plain.getPort(), true);
    boolean jdkRejectsName = host.contains("_");
    SSLParameters parameters = socket.getSSLParameters();
    boolean jdkChecksName = !skipVerify && !jdkRejectsName;
    parameters.setEndpointIdentificationAlgorithm(jdkChecksName ? "HTTPS" : null);
    boolean hasPawlRules = files.length > 0;
    if (hasPawlRules && !skipVerify) {
      parameters.setAlgorithmConstraints(new NoSha1());
    }
    socket.setSSLParameters(parameters);
    socket.startHandshake();
    // This throws after an anonymous cipher suite, with which the JDK has verified nothing.
    var server = (X509Certificate) socket.getSession().getPeerCertificates()[0];
    // For a name, the JDK also accepts the common name, and wildcards such as "a*".
    boolean isName = !host.matches("[\\d.]+|.*:.*");
    boolean needsOwnCheck = !skipVerify && (jdkRejectsName || (hasPawlRules && isName));
    if (needsOwnCheck && !hasName(server, host.replaceFirst("\\.$", ""))) {
      throw new IOException("the server certificate is not valid for host " + host);
    }
    return socket;
  }

  /** Returns whether the server's certificate has this name, or a wildcard for its first label. */
  private static boolean hasName(X509Certificate server, String host) {
    try {
      var names = server.getSubjectAlternativeNames();
      return names != null && names.stream().anyMatch(name -> isDnsName(name, host));
    } catch (CertificateException _) {
      return false;
    }
  }

  /** The JDK gives an alternative name as a list of its type and its value. */
  private static boolean isDnsName(List<?> name, String host) {
    return DNS_NAME.equals(name.get(0))
        && name.get(1) instanceof String text
        && (text.equalsIgnoreCase(host) || text.equalsIgnoreCase(host.replaceFirst("[^.]+", "*")));
  }

  /** Returns a ClientHello, the first message of a handshake. */
  ByteBuffer hello(Endpoint endpoint) throws IOException {
    SSLEngine engine = lastGood.createSSLEngine(endpoint.host, endpoint.port);
    engine.setUseClientMode(true);
    ByteBuffer hello = ByteBuffer.allocate(engine.getSession().getPacketBufferSize());
    engine.wrap(ByteBuffer.allocate(0), hello);
    return hello.flip();
  }

  /**
   * Returns the context. Each file may be null. The JVM's default context and default trust manager
   * are never used, because other code in the process may have made them accept any server.
   */
  static SSLContext context(String ca, String cert, String key, boolean skipVerify) {
    if ((cert == null) != (key == null)) {
      throw new IllegalArgumentException("a client certificate and its key must be given together");
    }
    try {
      SSLContext context = SSLContext.getInstance("TLS");
      TrustManager[] trust = skipVerify ? new TrustManager[] {new TrustAll()} : trust(ca);
      context.init(cert == null ? null : identity(cert, key), trust, null);
      return context;
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException("cannot load the TLS files: " + e, e);
    }
  }

  private static TrustManager[] trust(String ca) throws IOException, GeneralSecurityException {
    KeyStore store = null; // the CAs of the JVM
    if (ca != null) {
      store = emptyStore();
      for (Certificate certificate : certificates(ca)) {
        store.setCertificateEntry("ca" + store.size(), certificate);
      }
    }
    var factory = TrustManagerFactory.getInstance("PKIX");
    factory.init(store);
    return factory.getTrustManagers();
  }

  private static KeyManager[] identity(String cert, String key)
      throws IOException, GeneralSecurityException {
    Certificate[] chain = certificates(cert);
    PrivateKey secret = privateKey(key, chain[0].getPublicKey());
    if (!isPair(secret, chain[0].getPublicKey())) {
      throw new IOException("private key " + key + " does not match certificate " + cert);
    }
    KeyStore store = emptyStore();
    store.setKeyEntry("client", secret, new char[0], chain);
    var factory = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    factory.init(store, new char[0]);
    return factory.getKeyManagers();
  }

  /** Returns whether two keys form a pair. They may not while their files are being replaced. */
  private static boolean isPair(PrivateKey secret, PublicKey open) throws GeneralSecurityException {
    if (secret instanceof RSAKey a && open instanceof RSAKey b) {
      return a.getModulus().equals(b.getModulus());
    }
    String type = open.getAlgorithm();
    Signature signature = Signature.getInstance(type.equals("EC") ? "SHA256withECDSA" : type);
    signature.initSign(secret);
    signature.update(open.getEncoded());
    byte[] signed = signature.sign();
    signature.initVerify(open);
    signature.update(open.getEncoded());
    return signature.verify(signed);
  }

  private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance("JKS"); // It stays in memory. PKCS12 is slower to fill.
    store.load(null, null);
    return store;
  }

  private static Certificate[] certificates(String file) throws IOException {
    // A joined bundle may have a byte order mark before each certificate.
    String text = Files.readString(Path.of(file), ISO_8859_1).replace("\357\273\277-", "-");
    try {
      var in =
          new ByteArrayInputStream(
              REVOCATION_LIST.matcher(text).replaceAll("").getBytes(ISO_8859_1));
      var all = CertificateFactory.getInstance("X.509").generateCertificates(in);
      if (all.isEmpty()) {
        throw new IOException(file + " does not contain a valid certificate");
      }
      return all.toArray(new Certificate[0]);
    } catch (GeneralSecurityException e) {
      throw new IOException(file + " does not contain a valid certificate", e);
    }
  }

  private static PrivateKey privateKey(String file, PublicKey publicKey)
      throws IOException, GeneralSecurityException {
    Matcher pem = KEY.matcher(Files.readString(Path.of(file), ISO_8859_1));
    if (!pem.find()) {
      throw new IOException(file + " does not contain an unencrypted PEM private key");
    }
    byte[] der = Base64.getMimeDecoder().decode(pem.group(2));
    boolean isPkcs8 =
        pem.group(1).isEmpty(); // The older formats name their algorithm in the label.
    byte[] pkcs8 = isPkcs8 ? der : toPkcs8(der, publicKey.getEncoded());
    return KeyFactory.getInstance(publicKey.getAlgorithm())
        .generatePrivate(new PKCS8EncodedKeySpec(pkcs8));
  }

  /**
   * Converts a PKCS #1 or SEC 1 key, which the JDK cannot read, to PKCS #8. That format is a DER
   * sequence of the version 0, the algorithm, and the original key. The algorithm is the first
   * element of the public key.
   */
  private static byte[] toPkcs8(byte[] key, byte[] publicKey) {
    int firstOfLength = Byte.toUnsignedInt(publicKey[1]);
    int lengthBytes = firstOfLength < LONG_FORM ? 0 : firstOfLength - LONG_FORM;
    int algorithmStart = 2 + lengthBytes;
    int algorithmSize = 2 + publicKey[algorithmStart + 1]; // Its length has the short form.
    byte[] version = der(INTEGER, new byte[] {0});
    byte[] wrapped = der(OCTET_STRING, key);
    ByteBuffer content = ByteBuffer.allocate(version.length + algorithmSize + wrapped.length);
    content.put(version).put(publicKey, algorithmStart, algorithmSize).put(wrapped);
    return der(SEQUENCE, content.array());
  }

  /** Returns an element of DER, whose content is shorter than 64 KiB. */
  private static byte[] der(int tag, byte[] content) {
    ByteBuffer out = ByteBuffer.allocate(4 + content.length).put((byte) tag);
    if (content.length < LONG_FORM) {
      out.put((byte) content.length);
    } else if (content.length < 0x100) {
      out.put((byte) (LONG_FORM + 1)).put((byte) content.length);
    } else {
      out.put((byte) (LONG_FORM + 2)).putShort((short) content.length);
    }
    out.put(content);
    return Arrays.copyOf(out.array(), out.position());
  }

  /** Rejects SHA-1 signatures in a chain, which the JDK does only for its built-in CAs. */
  private static final class NoSha1 implements AlgorithmConstraints {
    @Override
    public boolean permits(Set<CryptoPrimitive> uses, String name, Key key, AlgorithmParameters p) {
      return !name.startsWith("SHA1with");
    }

    @Override
    public boolean permits(Set<CryptoPrimitive> uses, String name, AlgorithmParameters p) {
      return permits(uses, name, null, p);
    }

    @Override
    public boolean permits(Set<CryptoPrimitive> uses, Key key) {
      return true;
    }
  }

  /** Accepts any server, for INSECURE_SKIP_TLS_VERIFY. */
  private static final class TrustAll implements X509TrustManager {
    @Override
    public void checkServerTrusted(X509Certificate[] chain, String type) {}

    @Override
    public void checkClientTrusted(X509Certificate[] chain, String type) {}

    @Override
    public X509Certificate[] getAcceptedIssuers() {
      return new X509Certificate[0];
    }
  }
}
