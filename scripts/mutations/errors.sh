# The error rules. Run these alone with: scripts/mutations.sh '^errors:'

mutate "errors: a latch retries MOVED" TestEveryCallFollowsTheErrorRules/MOVED latch/wait.go \
	"retry, err := e.Backend.Classify(err);" "retry := backend.CanRetry(err);"
mutate "errors: a verified connection hides a wrong password" TestEveryCallFollowsTheErrorRules/WRONGPASS \
	internal/script/connection.go " || redis.IsAuthError(err)" ""
mutate "errors: a refusal ends an observer that has a state" TestAnObserverContinuesThroughAStalePassword \
	internal/observe/observe.go "case first && s.failed" "case s.failed"
mutate "errors: a new observer gets an old refusal" TestAnObserverContinuesThroughAStalePassword \
	internal/observe/observe.go "s.failed >= awaited" "s.failed > 0"
mutate "errors: a refused release of permits succeeds" TestARefusedCommandLosesNoPermit semaphore/release.lua \
	"  return free" "  return {1, 0}"
