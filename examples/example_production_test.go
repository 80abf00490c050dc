package examples_test

import (
	"context"
	"errors"
	"net/http"
	"regexp"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"go.opentelemetry.io/otel"

	"github.com/holdfast-go/holdfast"
)

// This file contains the code quoted in docs/production.md. production_samples_test.go
// runs it on real servers: under an ACL, through a failover and through a shutdown.

func dialCluster(nodes []string) redis.UniversalClient {
	rdb := redis.NewClusterClient(&redis.ClusterOptions{
		Addrs:           nodes, // several, such as "redis-0:6379", in case one is down
		DisableIdentity: true,  // the ACL denies CLIENT SETINFO
	})
	return rdb
}

func dialSentinel(masterName string, sentinels []string) redis.UniversalClient {
	rdb := redis.NewFailoverClient(&redis.FailoverOptions{
		MasterName:      masterName, // as in "sentinel monitor"
		SentinelAddrs:   sentinels,  // all of them, such as "sentinel-0:26379"
		DisableIdentity: true,
	})
	return rdb
}

func newProductionClient(rdb redis.UniversalClient) (*holdfast.Client, error) {
	group := regexp.MustCompile(`^(lock:)?\{?[A-Za-z]*\}?`) // "lock:orders" for "lock:orders:42"
	client, err := holdfast.New(rdb,
		holdfast.WithNameMapper(func(name string) string { return "shop:" + name }), // the ACL's prefix
		holdfast.WithWatchdogTimeout(30*time.Second),                                // from the table above
		holdfast.WithClientInfo("billing"),                                          // shown by the CLI
		holdfast.WithTracerProvider(otel.GetTracerProvider()),
		holdfast.WithMeterProvider(otel.GetMeterProvider()),
		holdfast.WithMetricNames(group.FindString),
	)
	return client, err
}

func shutDown(server *http.Server, background *sync.WaitGroup, client *holdfast.Client, rdb redis.UniversalClient) error {
	err := server.Shutdown(context.Background()) // afterward, no request starts a goroutine
	background.Wait()
	return errors.Join(err, client.Close(), rdb.Close())
}
