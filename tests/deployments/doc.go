// Package deployments tests that every lock type passes the suite of package locktest in
// each deployment of docs/deployments.md. It runs in "make test-deployments".
package deployments
