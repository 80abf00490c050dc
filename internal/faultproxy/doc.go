// Package faultproxy is a proxy that injects network faults between a Redis client and
// its server. It can drop, delay or hold a command or its reply, corrupt a reply, reset a
// connection, or make it half-open.
//
// It parses RESP2 and RESP3, and matches replies to commands even in pipelines and among
// push messages. A fault can therefore target one specific command.
//
// # Dropped data
//
// TCP never loses one reply from the middle of a stream. A connection that has dropped a
// reply therefore drops all later replies, and one that has dropped a request drops all
// later requests. It stays established, so the client must time out and reconnect.
// Otherwise, the client would mistake the next reply for the lost one.
//
// After DropReply, later requests still reach the server. After a black hole, nothing is
// forwarded in either direction.
//
// # Seeds
//
// A random fault depends only on the seed, the command's name and its position among the
// commands of that name. The n-th EVALSHA gets the same decision in every run. Corruption
// depends on the seed and on the order in which the replies arrive.
//
// # Limits
//
// After MONITOR, SYNC and PSYNC, the server's output is forwarded without parsing.
// It must not be corrupted. CLIENT REPLY OFF and CLIENT REPLY SKIP are not supported.
package faultproxy
