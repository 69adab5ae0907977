package pawl;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.net.http.HttpClient;
import java.net.http.HttpRequest;
import java.net.http.HttpResponse;
import java.net.http.HttpTimeoutException;
import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionStage;
import java.util.concurrent.Flow;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * One HTTP request, and the lines of its response. It adds what the JDK's client lacks: a deadline
 * for the body of the response, and the knowledge whether the request was sent.
 *
 * <p>It does not use {@code sendAsync}, which completes in the common pool. A program that keeps
 * that pool busy would stop the renewal of its locks.
 */
final class Exchange implements AutoCloseable {
  /** A part of the body. One without buffers is the end, which an error may have caused. */
  private record Part(List<ByteBuffer> buffers, Throwable error) {}

  private final AtomicBoolean bodyTaken = new AtomicBoolean();
  private final CompletableFuture<Flow.Subscription> subscription = new CompletableFuture<>();
  private final BlockingQueue<Part> parts = new LinkedBlockingQueue<>();
  private ByteBuffer unread = ByteBuffer.allocate(0);
  private boolean hasEnded;

  /** Sends the request, and waits for the headers of the response. */
  HttpResponse<Void> send(
      HttpClient http, HttpRequest.Builder request, Json body, Deadline deadline)
      throws IOException, InterruptedException {
    request.timeout(Duration.ofNanos(Math.max(1, deadline.nanosLeft())));
    return http.send(request.POST(once(body.toString())).build(), headers -> new Receiver());
  }

  /** Returns whether the server may have the request. If not, it will never be sent. */
  boolean mayHaveArrived() {
    return bodyTaken.getAndSet(true);
  }

  /** Returns a body that can be sent only once. So the JDK cannot repeat the request unnoticed. */
  private HttpRequest.BodyPublisher once(String text) {
    byte[] bytes = text.getBytes(UTF_8);
    return HttpRequest.BodyPublishers.fromPublisher(
        subscriber -> {
          byte[] body = bodyTaken.getAndSet(true) ? new byte[0] : bytes; // too short: the JDK fails
          HttpRequest.BodyPublishers.ofByteArray(body).subscribe(subscriber);
        },
        bytes.length);
  }

  /** Returns the next line of the response, or an empty string at its end. */
  String readLine(Deadline deadline) throws IOException, InterruptedException {
    ByteArrayOutputStream line = new ByteArrayOutputStream();
    while (unread.hasRemaining() || receive(deadline)) {
      int start = unread.position();
      boolean isComplete = false;
      while (unread.hasRemaining() && !isComplete) {
        isComplete = unread.get() == '\n';
      }
      line.write(unread.array(), start, unread.position() - start);
      if (isComplete) {
        break;
      }
    }
    return line.toString(UTF_8);
  }

  /** Waits for the next part of the body. Returns false at the end. */
  private boolean receive(Deadline deadline) throws IOException, InterruptedException {
    if (hasEnded) {
      return false;
    }
    Part part = parts.poll(deadline.nanosLeft(), TimeUnit.NANOSECONDS);
    if (part == null) {
      throw new HttpTimeoutException("the response has stopped");
    }
    if (part.error() != null) {
      throw new IOException("the response was cut off", part.error());
    }
    hasEnded = part.buffers() == null;
    if (!hasEnded) {
      unread = ByteBuffer.allocate(part.buffers().stream().mapToInt(ByteBuffer::remaining).sum());
      part.buffers().forEach(unread::put);
      unread.flip();
      subscription.join().request(1);
    }
    return !hasEnded;
  }

  /** Makes a read in another thread fail. */
  void abort() {
    parts.add(new Part(null, new IOException("the client has ended")));
  }

  /** Closes the connection, unless the response was read to its end. */
  @Override
  public void close() {
    if (!hasEnded) {
      subscription.thenAccept(Flow.Subscription::cancel);
    }
  }

  private final class Receiver implements HttpResponse.BodySubscriber<Void> {
    @Override
    public CompletionStage<Void> getBody() {
      return CompletableFuture.completedFuture(null);
    }

    @Override
    public void onSubscribe(Flow.Subscription started) {
      subscription.complete(started);
      started.request(2); // The end of a short body then needs no second request.
    }

    @Override
    public void onNext(List<ByteBuffer> buffers) {
      parts.add(new Part(buffers, null));
    }

    @Override
    public void onError(Throwable error) {
      parts.add(new Part(null, error));
    }

    @Override
    public void onComplete() {
      parts.add(new Part(null, null));
    }
  }
}
