// Package progress tests that locks, semaphores and rate limiters keep serving callers under
// any load.
//
// Calls arrive in an open loop: at random times, whether or not earlier calls were served.
// Pools of workers are the exception. Each call gives up after its wait. The tests run in
// virtual time on a real server, so their rates and durations do not depend on the speed of
// the machine.
package progress
