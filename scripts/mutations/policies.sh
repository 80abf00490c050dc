# Retry policies of quorum locks.
mutate "policies: quorum calls do not share failed rounds" TestQueuedQuorumCallsShareTheirFailedRounds \
	internal/quorum/outage.go "queues.ShareFailure(a.outage.Queue, a.lastErr)" ""
mutate "policies: every quorum call retries for itself" TestQueuedQuorumCallsShareTheirFailedRounds \
	internal/quorum/outage.go "if a.blockedByErrorReplies(res) ||" "if true ||"
mutate "policies: a quorum lock's outages add up" TestOnlyAFailingMajorityUsesUpARetryPolicy \
	internal/quorum/acquisition.go "retry.RecordBusy()" ""
