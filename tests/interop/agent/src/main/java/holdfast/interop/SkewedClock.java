package holdfast.interop;

import static net.bytebuddy.matcher.ElementMatchers.any;
import static net.bytebuddy.matcher.ElementMatchers.named;

import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.MemberSubstitution;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.dynamic.loading.ClassLoadingStrategy;
import net.bytebuddy.pool.TypePool;

/**
 * Skews the clock that Redisson's fair lock reads. Its scripts receive the caller's time, unlike
 * those of the other locks under test.
 */
public final class SkewedClock {
  private static volatile long skewMillis;

  private SkewedClock() {}

  /** Replaces System.currentTimeMillis(). */
  public static long now() {
    return System.currentTimeMillis() + skewMillis;
  }

  /**
   * Installs the clock. It must be called before the fair lock's class is loaded, and requires
   * java.base/java.lang to be open.
   */
  static void install(long millis) {
    skewMillis = millis;
    ClassLoader loader = SkewedClock.class.getClassLoader();
    TypePool pool = TypePool.Default.of(loader);
    try {
      new ByteBuddy()
          .redefine(
              pool.describe("org.redisson.RedissonFairLock").resolve(),
              ClassFileLocator.ForClassLoader.of(loader))
          .visit(
              MemberSubstitution.relaxed()
                  .method(named("currentTimeMillis"))
                  .replaceWith(SkewedClock.class.getMethod("now"))
                  .on(any()))
          .make()
          .load(loader, ClassLoadingStrategy.Default.INJECTION);
    } catch (NoSuchMethodException e) {
      throw new IllegalStateException(e);
    }
  }
}
