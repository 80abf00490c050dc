package main

import (
	"errors"
	"time"

	"github.com/holdfast-go/holdfast/internal/redistest"
)

// quorumFaults lose no data, because each server keeps an append-only file. A quorum lock
// tolerates the failure of two of the five servers. With three down, no acquire succeeds.
var quorumFaults = []fault{
	{"one server of five killed", graceUnavailable,
		func(f *injector) (scope, error) { return scope{}, f.restartMembers(1) }},
	{"two servers of five killed", graceUnavailable,
		func(f *injector) (scope, error) { return scope{}, f.restartMembers(2) }},
	{"two servers of five stopped", graceUnavailable,
		func(f *injector) (scope, error) { return scope{}, f.pauseMembers(2) }},
	{"three servers of five stopped", graceUnavailable,
		func(f *injector) (scope, error) { return scope{}, f.pauseMembers(3) }},
	{"two servers of five cut off", graceUnavailable, func(f *injector) (scope, error) {
		for _, server := range f.randomMembers(2) {
			for _, link := range f.deployment.linksTo(server) {
				link.BlackHole(true)
				defer link.BlackHole(false)
			}
		}
		f.sleep(200*time.Millisecond, 1500*time.Millisecond)
		return scope{}, nil
	}},
	{"SCRIPT FLUSH", graceShort, func(f *injector) (scope, error) { return scope{}, f.onMasters("SCRIPT", "FLUSH") }},
}

// randomMembers picks n servers of a quorum.
func (f *injector) randomMembers(n int) (servers []*redistest.Server) {
	for _, i := range f.rng.Perm(quorumServers)[:n] {
		servers = append(servers, f.deployment.members[i])
	}
	return servers
}

// restartMembers kills n servers of a quorum, and starts them again.
func (f *injector) restartMembers(n int) (err error) {
	servers := f.randomMembers(n)
	for _, server := range servers {
		server.Kill()
	}
	for _, server := range servers {
		err = errors.Join(err, server.Restart())
	}
	return err
}

// pauseMembers stops n servers of a quorum for a while.
func (f *injector) pauseMembers(n int) (err error) {
	servers := f.randomMembers(n)
	for _, server := range servers {
		err = errors.Join(err, server.Pause())
	}
	f.sleep(100*time.Millisecond, 1500*time.Millisecond)
	for _, server := range servers {
		err = errors.Join(err, server.Resume())
	}
	return err
}
