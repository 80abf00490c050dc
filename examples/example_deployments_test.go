package examples_test

import (
	"github.com/redis/go-redis/v9"
)

// This file contains the code quoted in docs/deployments.md. deployment_samples_test.go runs
// it through a failover of real servers.

func dialCluster(nodes []string) redis.UniversalClient {
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs: nodes, // several, such as "redis-0:6379", in case one is down
	})
	return rdb
}

func dialSentinel(masterName string, sentinels []string) redis.UniversalClient {
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:    masterName, // as in "sentinel monitor"
		SentinelAddrs: sentinels,  // all of them, such as "sentinel-0:26379"
	})
	return rdb
}
