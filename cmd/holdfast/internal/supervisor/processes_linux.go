package supervisor

import (
	"bytes"
	"os"
	"strconv"
	"strings"
)

// A processID stays unique when the kernel reuses a pid.
type processID struct {
	pid     int
	started string
}

type processInfo struct {
	processID
	parent, group, session int
	zombie                 bool
}

// hasOwnProc reports whether /proc exists and belongs to our PID namespace. The numbers of
// another one mean nothing here.
func hasOwnProc() bool {
	self, _ := os.Readlink("/proc/self")
	return self == strconv.Itoa(os.Getpid())
}

// readProcesses returns all visible processes by pid, or none without a /proc of our own.
func readProcesses() map[int]processInfo {
	if !hasOwnProc() {
		return nil
	}
	entries, _ := os.ReadDir("/proc")
	all := map[int]processInfo{}
	for _, entry := range entries {
		if pid, err := strconv.Atoi(entry.Name()); err == nil {
			if p, ok := readProcess(pid); ok {
				all[pid] = p
			}
		}
	}
	return all
}

// readProcess returns false if the process has been reaped.
func readProcess(pid int) (p processInfo, ok bool) {
	// See proc_pid_stat(5). The name, in parentheses, may contain any character.
	stat, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/stat")
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	if len(fields) < 20 {
		return p, false
	}
	p = processInfo{processID: processID{pid, fields[19]}, zombie: fields[0] == "Z"}
	p.parent, _ = strconv.Atoi(fields[1])
	p.group, _ = strconv.Atoi(fields[2])
	p.session, _ = strconv.Atoi(fields[3])
	return p, true
}

// withDescendants returns the processes that match, and all their descendants.
func withDescendants(all map[int]processInfo, matches func(processInfo) bool) (found []processInfo) {
	others := map[int][]processInfo{} // by parent
	for _, p := range all {
		if matches(p) {
			found = append(found, p)
		} else {
			others[p.parent] = append(others[p.parent], p)
		}
	}
	for i := 0; i < len(found); i++ {
		found = append(found, others[found[i].pid]...)
	}
	return found
}
