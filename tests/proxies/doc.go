// Package proxies tests that locks stay exclusive behind sharding proxies and go-redis
// hooks, and that unsafe routing is refused.
package proxies
