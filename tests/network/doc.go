// Package network tests that lost replies, late commands, dead connections and pauses
// never produce two holders, or a lock that stays held without a holder.
package network
