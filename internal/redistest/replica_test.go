package redistest

import "testing"

func TestAReplicaHasSynchronizedWhenItsLaunchReturns(t *testing.T) {
	t.Parallel()
	NeedServer(t)
	master, replica, err := LaunchWithReplica()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(master.Close)
	t.Cleanup(replica.Close)

	role, err := replica.Do(t.Context(), "ROLE").Slice() // slave, host, port, state, offset
	if err != nil || len(role) < 4 || role[2] != int64(master.Port) || role[3] != "connected" {
		t.Errorf("ROLE: got %v and error %v, want a replica that is connected to port %d", role, err, master.Port)
	}
}
