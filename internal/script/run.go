package script

import "fmt"

// A run is one operation, or several in a row whose verb does them in one go (Each).
type run []item

// runs are the runs of a command of several operations.
func runs(items []item) (all []run) {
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

// appendRuns writes the arguments of a command's several operations, and tells its last word: the verb, or nothing if there are
// several runs.
func appendRuns(args []any, items []item) (_ []any, last string) {
	all := runs(items)
	if len(all) == 1 {
		return all[0].appendArgs(args), all[0].verb().Name
	}
	for _, r := range all {
		header := len(args)
		args = append(args, r.verb().word, r.keys(), nil)
		args = r.appendArgs(args)
		args[header+2] = len(args) - header - 3
	}
	return args, ""
}

// verb is the one that does all of them.
func (r run) verb() *Script {
	if len(r) > 1 {
		return r[0].op.Script.Batch
	}
	return r[0].op.Script
}

func (r run) keys() (n int) {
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

// deliver gives each of several operations its answer out of the reply to one command, see dispatch.lua.
func deliver(items []item, reply any) {
	all := runs(items)
	if len(all) == 1 {
		all[0].deliver(reply)
		return
	}
	answers, ok := reply.([]any)
	for i, r := range all {
		if !ok || len(answers) != len(all) {
			r.fail(fmt.Errorf("%w: %v", errReply, reply))
		} else {
			r.deliver(answers[i])
		}
	}
}

// deliver gives each its answer.
func (r run) deliver(reply any) {
	answer := read(reply)
	if len(r) == 1 {
		*r[0].answer = answer
		return
	}
	for i, share := range answer.each(len(r)) {
		*r[i].answer = share
	}
}

func (r run) fail(err error) {
	for _, it := range r {
		it.answer.Err = err
	}
}
