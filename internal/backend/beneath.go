package backend

import (
	"reflect"

	"github.com/redis/go-redis/v9"
)

var (
	universal = reflect.TypeFor[redis.UniversalClient]()
	goRedis   = reflect.TypeFor[redis.Client]().PkgPath()
)

// beneath finds the clients of go-redis that a client stands on: itself, or what a type of a team's own has
// inside, however deep. What it embeds it has its methods from; only where it embeds none, what it keeps otherwise counts.
func beneath(rdb redis.UniversalClient) []reflect.Value { return find(reflect.ValueOf(rdb), 10) }

// find looks no deeper than that: a type may have itself inside.
func find(v reflect.Value, depth int) (found []reflect.Value) {
	if v.Kind() == reflect.Interface {
		v = v.Elem()
	}
	if v.CanAddr() && v.Kind() == reflect.Struct {
		v = v.Addr()
	}
	if depth == 0 || !v.IsValid() || !v.Type().Implements(universal) {
		return nil
	}
	inner := reflect.Indirect(v)
	if inner.Kind() != reflect.Struct { // or nil
		return nil
	}
	if t := inner.Type(); t.PkgPath() == goRedis && t.Name() != "AutoPipeliner" {
		return []reflect.Value{v}
	}
	for _, embedded := range []bool{true, false} {
		for i := range inner.NumField() {
			if inner.Type().Field(i).Anonymous == embedded {
				found = append(found, find(inner.Field(i), depth-1)...)
			}
		}
		if len(found) > 0 {
			break
		}
	}
	return found
}

// MovesKeys names the client beneath rdb that moves keys from one server to another, where a lock that is
// held is not. Empty: none that is known to.
func RebalancingClient(rdb redis.UniversalClient) (name string) {
	for _, v := range beneath(rdb) {
		t := v.Type()
		if !movesKeys(t.Elem().Name()) {
			return ""
		}
		name = t.String()
	}
	return name
}

// movesKeys knows the types of go-redis by name: the lowest version that serves has not all of them.
func movesKeys(client string) bool { return client == "Ring" || client == "MultiDBClient" }
