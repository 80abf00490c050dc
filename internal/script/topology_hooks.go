package script

// A go-redis hook has separate functions for single commands and for pipelines. If it
// rewrites keys in only one of them, a lock's key would depend on the load, and two
// clients could hold it under different keys. So scripts are pipelined only after
// checkPipelines has seen a key arrive unchanged or changed alike in both cases.
const (
	pipelinesUnchecked int32 = iota
	pipelinesSafe
	pipelinesUnsafe
)

// checkPipelines compares how a key arrives alone and in a pipeline, unless that is
// already known. After an error it remains unknown.
func (t *Topology) checkPipelines(to processor, key string) error {
	if t.hooks.Load() != pipelinesUnchecked {
		return nil
	}
	var echoes [3]*command
	for i := range echoes {
		echoes[i] = t.echoCommand(key)
	}
	for _, commands := range [][]*command{echoes[:1], echoes[1:]} {
		if process(t.background, to, commands...); commands[0].Err() != nil {
			return commands[0].Err()
		}
	}
	alone, _ := echoes[0].Text()
	t.keysRewritten.Store(alone != key)
	if pipelined, _ := echoes[1].Text(); pipelined == alone {
		t.hooks.Store(pipelinesSafe)
	} else {
		t.hooks.Store(pipelinesUnsafe)
	}
	return nil
}

// checkHooksInBackground starts checkPipelines, unless that is running or done.
func (t *Topology) checkHooksInBackground(key string) {
	if t.hooks.Load() == pipelinesUnchecked && !t.checkingHooks.Swap(true) {
		go func() { // ends with the Redis client's own timeouts
			defer t.checkingHooks.Store(false)
			_ = t.checkPipelines(t.rdb, key) // a later acquire starts it again
		}()
	}
}

// MayPipeline reports whether scripts that bypass the Sender may be pipelined. Until that
// is known, it contacts Redis. key is any key that the user may access.
func (t *Topology) MayPipeline(key string) bool {
	return t.checkPipelines(t.rdb, key) == nil && t.hooks.Load() == pipelinesSafe
}

// echoCommand returns a command whose reply is key, as Redis received it.
func (t *Topology) echoCommand(key string) *command {
	c := newCommand(t.background, "eval", "return KEYS[1]", 1, key)
	c.SetFirstKeyPos(3)
	return c
}
