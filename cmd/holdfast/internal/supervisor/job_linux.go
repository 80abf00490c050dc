package supervisor

import (
	"os"
	"os/exec"
	"slices"
	"syscall"
)

// PlatformHelp is the paragraph of the help of run that depends on the operating system.
const PlatformHelp = `To leave a daemon running after the job, start it with setsid; nohup is not
enough. If "holdfast run" is killed, a helper process (job-guard) kills the job,
and the lock expires after --lease. run reaps orphans, so it can be a
container's entry point.`

// lastSignal is SIGRTMAX.
const lastSignal = 64

// A processTree finds the processes of a job in /proc. A process group is not enough: in
// a shell's terminal the job shares ours, and programs such as timeout(1) create theirs.
//
// As a subreaper, this process inherits the job's orphans. The job consists of the
// command, its group, the orphans in our session, and all their descendants. An orphan
// in another session is a daemon, and is left alone. It counts as one as soon as its parent
// has exited, unless we sent the signal that stopped the parent, so it may outlive the lock
// after Ctrl-C. Without a /proc of our own, the job is only the command's group.
type processTree struct {
	// isMember overrides these rules. It is false for processes that are older than the
	// job, such as the helper in "helper & exec holdfast run".
	isMember map[processID]bool
	// atSignal has the members at the time when each signal was last sent.
	atSignal map[os.Signal][]processInfo

	guard *guard
}

// newProcessTree must be called before the command is started, and close afterwards.
func newProcessTree(command *exec.Cmd) *processTree {
	// Where this fails, orphans are still found by their process group.
	const prSetChildSubreaper = 36
	_, _, _ = syscall.RawSyscall(syscall.SYS_PRCTL, prSetChildSubreaper, 1, 0)
	t := &processTree{isMember: map[processID]bool{}, atSignal: map[os.Signal][]processInfo{}}
	t.guard = startGuard(command)
	for _, p := range readProcesses() {
		t.isMember[p.processID] = false
	}
	return t
}

// started must be called as soon as the command has started.
func (t *processTree) started(j *lockedJob) { t.guard.watch(j.pid, j.group) }

// close lets the remaining processes outlive this one.
func (t *processTree) close() { t.guard.dismiss() }

// members returns the processes of the job, including zombies.
func (t *processTree) members(j *lockedJob) []processInfo {
	all := readProcesses()
	self := all[os.Getpid()]
	return withDescendants(all, func(p processInfo) bool {
		if member, known := t.isMember[p.processID]; known {
			return member
		}
		return j.startedProcess(p, self)
	})
}

// startedProcess reports whether p belongs to the job regardless of its ancestors.
func (j *lockedJob) startedProcess(p, self processInfo) bool {
	switch {
	case p.pid == j.pid && !j.exited:
		return true
	case p.session != self.session:
		return false
	case j.group == 0:
		return p.parent == self.pid
	}
	return p.group == j.group || p.parent == self.pid && p.group != self.group
}

// beforeSignal records the current members. They stay in the job if s is a stop signal, or
// turns out to kill the command.
func (t *processTree) beforeSignal(j *lockedJob, s os.Signal) {
	t.atSignal[s] = t.members(j)
	if isStopSignal(s) {
		t.remember(s)
	}
}

// remember keeps the members that were recorded for s in the job. Otherwise a worker in
// another session would look like a daemon as soon as s has killed its parent.
func (t *processTree) remember(s os.Signal) {
	for _, p := range t.atSignal[s] {
		if !t.isMember[p.processID] {
			t.isMember[p.processID] = true
			t.guard.add(p.processID)
		}
	}
}

// outside returns the members that are not in a process group; all of them for group 0.
func (t *processTree) outside(j *lockedJob, group int) (pids []int) {
	for _, p := range t.members(j) {
		if group == 0 || p.group != group {
			pids = append(pids, p.pid)
		}
	}
	return pids
}

// running reports whether any member remains after the command has been reaped.
func (t *processTree) running(j *lockedJob) bool {
	// This covers the usual case cheaply, and works without /proc.
	if j.group != 0 {
		if _, err := syscall.Wait4(-j.group, nil, syscall.WNOHANG, nil); err == nil {
			return true
		}
	}
	// Reading /proc is not atomic: a member may fork and exit after the directory was
	// listed. So our own zombies count until they are reaped, which forces another scan.
	// Other zombies do not count, because their parent may never reap them.
	return slices.ContainsFunc(t.members(j), func(p processInfo) bool {
		return !p.zombie || p.parent == os.Getpid()
	})
}
