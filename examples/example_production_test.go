package examples_test

import (
	"context"
	"errors"
	"net/http"
	"sync"

	"github.com/redis/go-redis/v9"

	"github.com/holdfast-go/holdfast"
)

// This file contains the code quoted in docs/production.md. production_samples_test.go
// runs it through a failover of real servers, and through a shutdown.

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

func shutDown(server *http.Server, background *sync.WaitGroup, client *holdfast.Client, rdb redis.UniversalClient) error {
	err := server.Shutdown(context.Background()) // afterward, no request starts a goroutine
	background.Wait()
	return errors.Join(err, client.Close(), rdb.Close())
}
