// Package keys names everything that a lock has in Redis, byte for byte as
// Redisson does, and tells in which slot of a cluster a key lives.
package keys

import "strings"

// Slots is the number of hash slots of a Redis Cluster.
const Slots = 16384

// MaxName is the longest lock name in bytes, after the name mapper.
const MaxName = 512

// Channel names the channel on which a release of the lock is told.
func Channel(name string) string { return companion("redisson_lock__channel", name) }

// Queue names the list of a fair lock's waiters, the next one first.
func Queue(name string) string { return companion("redisson_lock_queue", name) }

// Timeout names the sorted set of the moments until which a fair lock's waiters keep
// their places.
func Timeout(name string) string { return companion("redisson_lock_timeout", name) }

// Token names the string with the last fencing token of a lock.
func Token(name string) string { return companion("redisson_lock_token", name) }

// ReadWriteChannel names the channel on which the release of a read/write lock is told.
func ReadWriteChannel(name string) string { return companion("redisson_rwlock", name) }

// ReaderLeases begins the names of the strings that have the leases of a read/write lock's readers.
func ReaderLeasePrefix(name string) string {
	if strings.Contains(name, "{") {
		return name + ":"
	}
	return "{" + name + "}:"
}

// ReaderLease names the string whose TTL is a reader's lease. Redisson has one for each of its holds, and finds this one
// as that of the first.
func ReaderLease(name, reader string) string {
	return ReaderLeasePrefix(name) + reader + ":rwlock_timeout:1"
}

// WaitingWriter names the set of the writers that wait. Redisson has none. It is called like the lease of a reader that nobody
// is, so that a user who may use a read/write lock may use it.
func WaitingWriters(name string) string { return ReaderLease(name, "holdfast_writer") }

// SemaphoreChannel names the channel on which free permits are told.
func SemaphoreChannel(name string) string { return companion("redisson_sc", name) }

// PermitTimeouts names the sorted set of the moments until which the permits of a permit semaphore are held.
func PermitTimeouts(name string) string {
	if strings.Contains(name, "{") {
		return name + ":timeout"
	}
	return "{" + name + "}:timeout"
}

// PermitHolders names the sorted set of those who hold permits of a semaphore. Redisson has none.
func PermitHolders(name string) string { return companion("holdfast_permits", name) }

// LatchChannel names the channel on which a latch's count of 0 is told. Redisson puts braces around every name, so on a cluster one with
// braces of its own has its channel in another slot, and cannot be told of from a script: there the channel is one that Redisson does not know.
func LatchChannel(name string, cluster bool) string {
	if channel := "redisson_countdownlatch__channel__{" + name + "}"; !cluster || Slot(channel) == Slot(name) {
		return channel
	}
	return companion("holdfast_latch", name)
}

// LatchOpenings names the string that is another one since a latch was 0. Redisson has none.
func LatchGeneration(name string) string { return companion("holdfast_opened", name) }

// LatchWorks names the set of the works that have counted a latch down. Redisson has none.
func LatchWorkIDs(name string) string { return companion("holdfast_works", name) }

// Receipt names the string that says that an operation of that id was executed, and what it has answered.
func Receipt(name, id string) string { return companion("holdfast_done", name) + ":" + id }

// companion names a key or channel beside the lock's own key. Braces keep it
// in the lock's slot; a name that has a brace already is trusted to bring its
// own hash tag. The test is Redisson's, to the letter: it asks only whether
// there is a "{", so a few odd names end in two slots (see OneSlot).
func companion(prefix, name string) string {
	if strings.Contains(name, "{") {
		return prefix + ":" + name
	}
	return prefix + ":{" + name + "}"
}

// OneSlot tells whether a lock of this name keeps its key and its companions
// in one slot. "a}b", "a{b" and "a{}b" do not, and cannot be locked on a cluster.
func InOneSlot(name string) bool { return Slot(name) == Slot(Channel(name)) }

// Slot tells the hash slot of a key: CRC16 of its hash tag, which is what
// stands between the first "{" and the next "}", or of the whole key if there
// is no such tag or it is empty.
// https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/#hash-tags
func Slot(key string) int {
	if open := strings.IndexByte(key, '{'); open >= 0 {
		if length := strings.IndexByte(key[open+1:], '}'); length > 0 {
			key = key[open+1 : open+1+length]
		}
	}
	return int(crc16(key)) % Slots
}

// crc16 is CRC-16/XMODEM: polynomial 0x1021, initial value 0.
func crc16(s string) uint16 {
	var crc uint16
	for i := 0; i < len(s); i++ {
		crc = crc<<8 ^ crcTable[byte(crc>>8)^s[i]]
	}
	return crc
}

var crcTable = func() (table [256]uint16) {
	for i := range table {
		crc := uint16(i) << 8
		for range 8 {
			if crc&0x8000 != 0 {
				crc = crc<<1 ^ 0x1021
			} else {
				crc <<= 1
			}
		}
		table[i] = crc
	}
	return table
}()
