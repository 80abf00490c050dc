package script

import "fmt"

// A run is a single operation, or consecutive operations of one script that its Batch
// variant executes together.
type run []item

// splitRuns splits the operations of a command into runs.
func splitRuns(items []item) (all []run) {
	for len(items) > 0 {
		n := 1
		if items[0].op.Script.Batch != nil {
			for n < len(items) && items[n].op.Script == items[0].op.Script {
				n++
			}
		}
		all = append(all, run(items[:n]))
		items = items[n:]
	}
	return all
}

// appendRuns appends the arguments of a command with several operations. It also returns
// the command's last argument, which is the script name if there is one run, and
// otherwise empty.
func appendRuns(args []any, items []item) (_ []any, last string) {
	all := splitRuns(items)
	if len(all) == 1 {
		return all[0].appendArgs(args), all[0].script().Name
	}
	for _, r := range all {
		header := len(args)
		args = append(args, r.script().nameArg, r.keyCount(), nil)
		args = r.appendArgs(args)
		args[header+2] = len(args) - header - 3
	}
	return args, ""
}

// script returns the script that executes the whole run.
func (r run) script() *Script {
	if len(r) > 1 {
		return r[0].op.Script.Batch
	}
	return r[0].op.Script
}

func (r run) keyCount() (n int) {
	for _, it := range r {
		n += len(it.op.Keys)
	}
	return n
}

func (r run) appendArgs(args []any) []any {
	if len(r) > 1 {
		args = append(args, len(r))
	}
	for _, it := range r {
		args = it.op.appendArgs(args)
	}
	return args
}

// deliverRuns distributes the reply to one command among its operations. dispatch.lua
// describes the format.
func deliverRuns(items []item, reply any) {
	all := splitRuns(items)
	if len(all) == 1 {
		all[0].deliver(reply)
		return
	}
	replies, ok := reply.([]any)
	for i, r := range all {
		if !ok || len(replies) != len(all) {
			r.fail(fmt.Errorf("%w: %v", errUnexpectedReply, reply))
		} else {
			r.deliver(replies[i])
		}
	}
}

// deliver distributes the run's reply among its operations.
func (r run) deliver(reply any) {
	parsed := parseReply(reply)
	if len(r) == 1 {
		*r[0].reply = parsed
		return
	}
	for i, member := range parsed.split(len(r), false) {
		*r[i].reply = member
	}
}

func (r run) fail(err error) {
	for _, it := range r {
		it.reply.Err = err
	}
}
