package holdfast.interop;

/** One line of standard output. */
final class Reply {
  long id;
  Object value;

  /** The class and the message of the exception, if one was thrown. */
  String error;

  String message;

  /** Nanoseconds of the machine's monotonic clock, which the Go side also reads. */
  long start;

  long end;

  /** The ID of the thread that executed the request. */
  long thread;
}
