# The limit.
property=TestNoIntervalExceedsTheRateWhileCommands
mutate "limiter: a duplicate is subtracted again" TestADuplicateRepeatsTheGrant ratelimiter/acquire.lua \
	"member(id, granted)) == 1 then" "member(id, granted)) >= 0 then"
mutate "limiter: a duplicate keeps the time of its grant" $property ratelimiter/acquire.lua \
	"'ZADD', log, score, member(id, granted)" "'ZADD', log, 'NX', score, member(id, granted)"
mutate "limiter: a grant's ID is reused" $property ratelimiter/serve.go \
	"		d.grantID = newID()" ""
mutate "limiter: a later caller receives an earlier grant" TestTheGrantOfACanceledCallIsNotGiven ratelimiter/serve.go \
	"c != nil && c.inFlight && c.n <= o.granted" "c != nil && c.n <= o.granted"
mutate "limiter: a duplicate does not look for its grant" TestALostCommandCostsNoPermit ratelimiter/acquire.lua \
	"if earlier[i] or weight <= usable" "if weight <= usable"
mutate "limiter: a retry has a new ID" TestARetryFindsTheGrantOfAnAttempt ratelimiter/serve.go \
	"request{grantID: d.grantID," "request{grantID: newID(),"
mutate "limiter: scores are whole milliseconds" TestRoundingDoesNotShortenTheInterval ratelimiter/acquire.lua \
	"string.format('%.3f', now / 1000)" "math.floor(now / 1000)"
mutate "limiter: a lower rate clamps the counter" TestSetRateKeepsTheGrants ratelimiter/set_rate.lua \
	"free + ARGV[1] - old," "math.max(free + ARGV[1] - old, 0),"
mutate "limiter: a client's own counter keeps the old rate" TestAClientsOwnCounterFollowsANewRate ratelimiter/prune.lua \
	"if stored and perClient then" "if false then"
mutate "limiter: grants expire with a short keep-alive" TestGrantsOutliveAKeepAlive ratelimiter/set_rate.lua \
	"for i = 1, 6 do" "for i = 1, 1 do"

# Order and cost.
mutate "limiter: claims are ignored" TestSaturatingClientsShareTheAllowance ratelimiter/acquire.lua \
	"local turns = not perClient and redis.call('GET', KEYS[7])" "local turns = false"
mutate "limiter: no yield to Java" TestJavaGetsItsTurn ratelimiter/acquire.lua \
	"ms + period, ms + yieldMs" "ms + period, 0"
mutate "limiter: a large request does not collect" TestALargeRequestGetsItsTurn/java ratelimiter/serve.go \
	"collect: d.head().collects" "collect: false"
mutate "limiter: a remainder lies idle" TestLargeAndSmallRequestsUseTheAllowance ratelimiter/acquire.lua \
	"claimed = claimed + rest % nextRequest" "claimed = claimed"
mutate "limiter: a claim never expires" TestTheClaimAndCollectedPermitsOfADeadClient ratelimiter/acquire.lua \
	"owner == me or expiry <= ms" "owner == me"
mutate "limiter: a canceled caller keeps its claim" TestACanceledCallerMakesWayForOthers ratelimiter/serve.go \
	"case q.head() == nil && d.claimed == 0:" "case q.head() == nil:"
mutate "limiter: one request for each returning permit" TestPermitsThatReturnInQuickSuccession ratelimiter/serve.go \
	"wait = max(wait, least)" ""
mutate "limiter: a wrong counter is never recounted" TestAWrongCounterIsRepairedUnderLoad ratelimiter/prune.lua \
	"if damaged or audit then" "if damaged then"
mutate "limiter: a call without a wait queues behind waiters" TestACallWithoutAWaitDoesNotQueue ratelimiter/queue.go \
	"!c.waits && q.head().waits &&" "false &&"
long=true mutate "limiter: a full queue of claims admits no client" TestNoClientStarvesIfThereAreMoreThanClaims ratelimiter/acquire.lua \
	"  if place > maxClaims then" "  if place > maxClaims then return {0, rate, interval, 0, rate, 0, 0} elseif false then"
mutate "limiter: periodic checks delay other calls" TestTheChecksOfRestingWaiters ratelimiter/ops.go \
	"op.Priority = script.IdleUpkeep" "op.Priority = script.Foreground"
mutate "limiter: a waiter checks in every interval" TestRequestsPerGrantDoNotGrow ratelimiter/serve.go \
	"f.intervalsBefore(f.ahead+1)+f.interval" "f.interval"
mutate "limiter: a claim ends before its client wakes" TestRequestsPerGrantDoNotGrow ratelimiter/acquire.lua \
	"math.min((math.floor(ahead / rate) + 1) * interval, maxSleep) + grace" "interval"
mutate "limiter: a sleeping client blocks others" TestTheClaimOfAClientThatSleeps ratelimiter/acquire.lua \
	"ahead + dormant" "ahead"
mutate "limiter: a refusal rewrites the counter" TestRefusalsRarelyWrite ratelimiter/prune.lua \
	"free ~= found" "true"
mutate "limiter: a refusal always restarts the idle time" TestRefusalsRarelyWrite ratelimiter/acquire.lua \
	"< 0.9 * ttl" "< ttl"
mutate "limiter: a refusal never restarts the idle time" TestRefusalsRarelyWrite ratelimiter/acquire.lua \
	"< 0.9 * ttl" "< 0"
mutate "limiter: RetryAfter is a lower bound" TestALargeRequestSucceedsAfterRetryAfter ratelimiter/queue.go \
	"q.turnOf(position, latest)" "q.turnOf(position, earliest)"
mutate "limiter: waiters wake an interval late" TestRateLimitersKeepServingUnderAnyLoad ratelimiter/serve.go \
	"f.sent.Add(wait)" "f.sent.Add(wait + f.interval)"

# Changes of the rate, and recovery.
mutate "limiter: an update forgets the grants" TestARollingDeploymentStaysWithin ratelimiter/set_rate.lua \
	"free + ARGV[1] - old," "ARGV[1],"
mutate "limiter: two intervals take turns freely" TestARollingDeploymentStaysWithin ratelimiter/set_rate.lua \
	"0, 'NX', 'PX', stay" "0, 'PX', stay"
mutate "limiter: a new rate waits behind the old one" TestANewRateDoesNotWaitForCallers ratelimiter/serve.go \
	"cmp.Or(d.updater, d.head().limiter)" "cmp.Or(d.head().limiter)"
mutate "limiter: grants stay in the future" TestGrantsFromTheFutureCountFromNow ratelimiter/prune.lua \
	"now / 1000 + interval" "math.huge"
mutate "limiter: a Java host's grants are redated" TestGrantsOfAJavaHostWhoseClock ratelimiter/prune.lua \
	"if #member == 21 and" "if true or"
mutate "limiter: an old forecast refuses callers" TestAnOldForecastRefusesNobody ratelimiter/queue.go \
	"f.ahead > 0 &&" "false &&"
mutate "limiter: a claim stays in the future" TestGrantsFromTheFutureCountFromNow ratelimiter/acquire.lua \
	" or expiry > ms + maxSleep + grace" ""
mutate "limiter: a yield stays in the future" TestGrantsFromTheFutureCountFromNow ratelimiter/acquire.lua \
	"if yieldEnd > ms + yieldMs then" "if false then"
mutate "limiter: a refund counts as a lost counter" TestALongLogWithARefundedCounter ratelimiter/prune.lua \
	"elseif not free then" "elseif damaged then"
