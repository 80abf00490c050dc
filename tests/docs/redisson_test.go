package docs

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// redisson lists the names that a user of Redisson 4.7.0 may search for: the client's
// factories, the methods of its locks, semaphores and latches, and the lock settings.
var redisson = strings.Fields(`
	getLock getNonReentrantLock getFairLock getNonReentrantFairLock getSpinLock getFencedLock getReadWriteLock
	getMultiLock(locks…) getMultiLock(group,values) getRedLock getSemaphore getPermitExpirableSemaphore getCountDownLatch
	map.getLock map.getFairLock map.getReadWriteLock map.getSemaphore map.getPermitExpirableSemaphore map.getCountDownLatch
	CommonOptions

	lock() lock(lease,unit) lockInterruptibly tryLock() tryLock(wait,unit) tryLock(wait,lease,unit) unlock forceUnlock isLocked
	isHeldByCurrentThread isHeldByThread getHoldCount remainTimeToLive getName newCondition
	addListener(ExpiredObjectListener) addListener(DeletedObjectListener) removeListener
	lockAsync lockAsync(threadId) tryLockAsync unlockAsync forceUnlockAsync isLockedAsync isHeldByThreadAsync getHoldCountAsync
	remainTimeToLiveAsync

	readLock writeLock
	getToken lockAndGetToken tryLockAndGetToken
	acquire tryAcquire release releaseIfExists availablePermits drainPermits trySetPermits addPermits
	tryRelease acquiredPermits getPermits setPermits updateLeaseTime getLeaseTime
	trySetCount countDown getCount await

	lockWatchdogTimeout lockWatchdogBatchSize fairLockWaitTimeout checkLockSyncedSlaves slavesSyncTimeout timeout retryAttempts
	retryDelay connectTimeout pingConnectionInterval subscriptionTimeout subscriptionsPerConnection
	subscriptionConnectionPoolSize subscriptionConnectionMinimumIdleSize subscriptionMode shardedSubscriptionMode readMode
	useScriptCache keepPubSubOrder nameMapper commandMapper protocol codec connectionPoolSize database password
`)

// Every name appears in the first cell of a table row whose holdfast cell is not empty.
func TestTheRedissonGuideCoversEveryMethodAndSetting(t *testing.T) {
	text, err := os.ReadFile("docs/redisson.md")
	if err != nil {
		t.Fatal(err)
	}
	var cells []string // the first cell of each row, without spaces
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]+) \| [^|]*[^| ] \|$`).FindAllStringSubmatch(string(text), -1) {
		cells = append(cells, strings.ReplaceAll(row[1], " ", ""))
	}
	for _, name := range redisson {
		// As a whole word: "lock()" is not in "tryLock()", nor "timeout" in "connectTimeout".
		word := regexp.MustCompile("[`(.]" + regexp.QuoteMeta(name) + "[`(.…]")
		if !slices.ContainsFunc(cells, word.MatchString) {
			t.Errorf("docs/redisson.md: no row begins with %s", name)
		}
	}
}

func TestTheRedissonGuideNamesTheTestedVersions(t *testing.T) {
	page := readFile(t, "docs/redisson.md")
	for file, pattern := range map[string]string{
		"tests/interop/agent/pom.xml": `<redisson.version>(.+?)<`,
		"scripts/interop.sh":          `other_versions="(.+?)"`,
	} {
		versions := regexp.MustCompile(pattern).FindStringSubmatch(readFile(t, file))
		if versions == nil {
			t.Fatalf("%s does not match %s", file, pattern)
		}
		if row := "| " + strings.ReplaceAll(versions[1], " ", ", ") + " |"; !strings.Contains(page, row) {
			t.Errorf("docs/redisson.md: no row begins with %q", row)
		}
	}
}
