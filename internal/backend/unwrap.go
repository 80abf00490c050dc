package backend

import (
	"reflect"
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
		t := v.Type()
		if !isRebalancing(t.Elem().Name()) {
			return ""
		}
		name = t.String()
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
	clients := unwrapClients(rdb)
	if len(clients) != 1 || clients[0].Type() != reflect.TypeFor[*redis.Client]() {
		return 0, 0, false
	}
	// Value.Interface would panic if the wrapper's field is not exported.
	options := (*redis.Client)(clients[0].UnsafePointer()).Options()
	return options.ReadTimeout, options.PoolSize, true
}

// wrappedCluster returns the cluster client inside an application's wrapper type, or nil.
func wrappedCluster(rdb redis.UniversalClient) *redis.ClusterClient {
	_, isUnwrapped := rdb.(*redis.ClusterClient)
	clients := unwrapClients(rdb)
	if isUnwrapped || len(clients) != 1 || clients[0].Type() != reflect.TypeFor[*redis.ClusterClient]() {
		return nil
	}
	return (*redis.ClusterClient)(clients[0].UnsafePointer()) // as in PipelineLimits
}

// isRebalancing compares type names, because the oldest supported go-redis version does
// not have all of these types.
func isRebalancing(typeName string) bool { return typeName == "Ring" || typeName == "MultiDBClient" }
