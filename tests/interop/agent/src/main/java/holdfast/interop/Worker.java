package holdfast.interop;

import java.util.Arrays;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;

/** A named thread that runs tasks in order until the process exits. */
final class Worker {
  private final BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
  private final Thread thread;

  Worker(String name) {
    thread = new Thread(this::work, name);
    thread.setDaemon(true);
    thread.start();
  }

  void run(Runnable task) {
    tasks.add(task);
  }

  /** Interrupts the current task. */
  boolean interrupt() {
    thread.interrupt();
    return true;
  }

  /**
   * Reports whether the current task is blocked waiting for a release message. That is the only
   * wait for which Redisson uses a Semaphore.
   */
  boolean asleep() {
    return Arrays.stream(thread.getStackTrace())
        .anyMatch(frame -> frame.getClassName().equals("java.util.concurrent.Semaphore"));
  }

  private void work() {
    while (true) {
      try {
        tasks.take().run();
      } catch (InterruptedException e) {
        // An interrupt between two tasks applies to neither.
      }
    }
  }
}
