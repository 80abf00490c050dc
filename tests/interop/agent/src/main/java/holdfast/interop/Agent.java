package holdfast.interop;

import com.google.gson.Gson;
import java.io.BufferedReader;
import java.io.FileDescriptor;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;

/**
 * Runs Redisson clients on behalf of another process. Each request is a line of JSON on standard
 * input. Its reply is a line on standard output with the same ID, and replies may arrive in any
 * order. When standard input is closed, the process exits without releasing any lock.
 *
 * <p>Requests that name a worker run sequentially on the thread of that name, because a Redisson
 * lock is owned by a thread.
 */
public final class Agent {
  private final Gson gson = new Gson();
  private final PrintStream out;
  private final Clients clients = new Clients();
  private final Map<String, Worker> workers = new ConcurrentHashMap<>();
  private final ExecutorService executor = Executors.newCachedThreadPool();
  private volatile Fleet fleet;

  private Agent(PrintStream out) {
    this.out = out;
  }

  public static void main(String[] args) throws IOException {
    // Reserve standard output for replies, and redirect all other output to standard error.
    PrintStream replies =
        new PrintStream(new FileOutputStream(FileDescriptor.out), true, StandardCharsets.UTF_8);
    System.setOut(System.err);
    String skew = System.getProperty("holdfast.skewMillis");
    if (skew != null) {
      SkewedClock.install(Long.parseLong(skew));
    }
    new Agent(replies).serve();
    Runtime.getRuntime().halt(0);
  }

  private void serve() throws IOException {
    BufferedReader in =
        new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = in.readLine(); line != null; line = in.readLine()) {
      Request request = gson.fromJson(line, Request.class);
      if (request.op.equals("interrupt")) {
        execute(request, () -> worker(request).interrupt());
      } else if (request.op.equals("asleep")) {
        execute(request, () -> worker(request).asleep());
      } else if (request.worker != null) {
        worker(request).run(() -> execute(request, () -> new Locks(clients, request).run()));
      } else {
        executor.execute(() -> execute(request, () -> manage(request)));
      }
    }
  }

  private Worker worker(Request request) {
    return workers.computeIfAbsent(request.worker, Worker::new);
  }

  private Object manage(Request request) throws Exception {
    switch (request.op) {
      case "version":
        return Versions.redisson();
      case "open":
        return clients.open(request);
      case "pairs":
        return new Pairs(clients, request).run();
      case "limiterLoad":
        return request.limiterLoad.run(clients.get(request.client));
      case "openFleet":
        fleet = new Fleet(request);
        return true;
      case "startFleet":
        fleet.start();
        return true;
      case "startArrivals":
        fleet.startArrivals(request);
        return true;
      case "startGroupCallers":
        fleet.startGroupCallers(request.groupCallers);
        return true;
      case "stopFleet":
        return fleet.stop();
      case "close":
        clients.close(request.client);
        return true;
      default:
        throw new IllegalArgumentException("no such op: " + request.op);
    }
  }

  private interface Operation {
    Object run() throws Exception;
  }

  private void execute(Request request, Operation operation) {
    Reply reply = new Reply();
    reply.id = request.id;
    reply.start = System.nanoTime();
    try {
      reply.value = operation.run();
    } catch (Throwable e) {
      reply.error = e.getClass().getName();
      reply.message = String.valueOf(e.getMessage());
    }
    reply.end = System.nanoTime();
    reply.thread = Thread.currentThread().getId();
    String line = gson.toJson(reply);
    synchronized (out) {
      out.println(line);
    }
  }
}
