package script

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
)

var (
	universalClientType = reflect.TypeFor[redis.UniversalClient]()
	goRedisPkgPath      = reflect.TypeFor[redis.Client]().PkgPath()
)

// unwrapClients returns the go-redis clients behind rdb: rdb itself, or the clients
// inside an application's wrapper type, which may be nested. A wrapper gets its methods
// from its embedded fields, so other fields count only if no embedded field has a client.
func unwrapClients(rdb redis.UniversalClient) []reflect.Value {
	return findClients(reflect.ValueOf(rdb), 10)
}

// findClients searches v to the given depth. The limit is needed because a wrapper may
// refer to itself.
func findClients(v reflect.Value, depth int) (found []reflect.Value) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.CanAddr() && v.Kind() == reflect.Struct {
		v = v.Addr()
	}
	if depth == 0 || !v.IsValid() || !v.Type().Implements(universalClientType) {
		return nil
	}
	inner := reflect.Indirect(v)
	if inner.Kind() != reflect.Struct { // also for a nil pointer
		return nil
	}
	if t := inner.Type(); t.PkgPath() == goRedisPkgPath && t.Name() != "AutoPipeliner" {
		return []reflect.Value{v}
	}
	for _, embedded := range []bool{true, false} {
		for i := range inner.NumField() {
			if inner.Type().Field(i).Anonymous == embedded {
				found = append(found, findClients(inner.Field(i), depth-1)...)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// RebalancingClient returns the type name of the client behind rdb if that client moves
// keys between servers. Such a client breaks mutual exclusion, because a held lock does
// not exist on the new server. The result is empty if rdb is not known to move keys, or
// if it wraps several clients and one of them does not.
func RebalancingClient(rdb redis.UniversalClient) (name string) {
	for _, v := range unwrapClients(rdb) {
		// The oldest supported go-redis version does not have all of these types.
		if t := v.Type().Elem().Name(); t != "Ring" && t != "MultiDBClient" {
			return ""
		}
		name = v.Type().String()
	}
	return name
}

// PipelineLimits returns the read timeout and pool size of the connections behind rdb. ok
// is false unless holdfast can send a pipeline on one connection to a chosen server. That
// requires a cluster client itself, whose nodes are accessible, or a single-node client,
// which may be wrapped.
func PipelineLimits(rdb redis.UniversalClient) (readTimeout time.Duration, poolSize int, ok bool) {
	if cluster, ok := rdb.(*redis.ClusterClient); ok {
		return cluster.Options().ReadTimeout, cluster.Options().PoolSize, true
	}
	if plain := soleClient[redis.Client](rdb); plain != nil {
		return plain.Options().ReadTimeout, plain.Options().PoolSize, true
	}
	return 0, 0, false
}

// HasStreamingLeaks reports whether a client behind rdb has a StreamingCredentialsProvider,
// and go-redis is older than 9.24. Such a client has two bugs:
//
//   - The result of Client.Conn panics if it has to authenticate a new connection, which
//     then never returns to the pool.
//   - Every closed pub/sub connection stays in memory, with its buffers.
//
// Commands are therefore resent through the pool, as on a cluster. A duplicate may then get a
// dead connection and need another attempt, especially with PoolFIFO. Pub/sub connections
// stay open between waits, with about one PING a second. If a DNS name moves while the client
// is idle, waiters can wake up to 5 s late until the old server closes the connection.
func HasStreamingLeaks(rdb redis.UniversalClient) bool {
	if v := redis.Version(); !strings.HasPrefix(v, "9.22.") && !strings.HasPrefix(v, "9.23.") {
		return false
	}
	return slices.ContainsFunc(unwrapClients(rdb), func(v reflect.Value) bool {
		switch v.Type() {
		case reflect.TypeFor[*redis.Client]():
			return (*redis.Client)(v.UnsafePointer()).Options().StreamingCredentialsProvider != nil
		case reflect.TypeFor[*redis.ClusterClient]():
			return (*redis.ClusterClient)(v.UnsafePointer()).Options().StreamingCredentialsProvider != nil
		}
		return false
	})
}

// soleClient returns the client behind rdb if there is exactly one and its type is *T.
func soleClient[T any](rdb redis.UniversalClient) *T {
	clients := unwrapClients(rdb)
	if len(clients) != 1 || clients[0].Type() != reflect.TypeFor[*T]() {
		return nil
	}
	// Value.Interface would panic if the wrapper's field is not exported.
	return (*T)(clients[0].UnsafePointer())
}

// Name returns the configured address and database, or all configured addresses of a
// cluster. It is empty if the type of the Redis client is unknown. If the server is found
// through Sentinels, go-redis reports a placeholder instead of an address.
func (t *Topology) Name() (name string, viaSentinel bool) {
	rdb := t.rdb
	if inner := unwrapClients(rdb); len(inner) == 1 && inner[0].CanInterface() {
		rdb, _ = inner[0].Interface().(redis.UniversalClient)
	}
	switch rdb := rdb.(type) {
	case *redis.Client:
		name = fmt.Sprintf("%s/%d", rdb.Options().Addr, rdb.Options().DB)
	case *redis.ClusterClient:
		name = strings.Join(slices.Sorted(slices.Values(rdb.Options().Addrs)), ",")
	}
	return name, strings.HasPrefix(name, "FailoverClient/")
}
