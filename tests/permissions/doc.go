// Package permissions tests that the documented ACLs are sufficient, and that a missing
// permission gets a clear error.
package permissions
