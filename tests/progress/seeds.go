package progress

// A seed determines a scenario. The lowest seeds have one single lock, and the following ranges
// have one multi or quorum lock, whole applications, pools of workers, services on a Redis with
// a finite capacity, and ordinary loads without and with multi locks.
const (
	FirstGroupSeed         = 10_000
	FirstApplicationSeed   = 20_000
	FirstPoolSeed          = 30_000
	FirstServiceSeed       = 40_000
	FirstOrdinarySeed      = 50_000
	FirstOrdinaryMultiSeed = 60_000
)

// ServiceKinds is the number of consecutive seeds of services that cover all types of lock.
const ServiceKinds = 9

// Disturbances is the number of consecutive seeds of ordinary loads that cover all ways in
// which requests can be slow.
const Disturbances = 5

// QuickSeeds has one short scenario for each type of lock. In seed 174, a semaphore is
// overloaded although the head of its only client always finds a free permit.
var QuickSeeds = []uint64{4, 5, 6, 7, 9, 29, 66, 174, 10006, 10007, 10013, 10014, 10020}
