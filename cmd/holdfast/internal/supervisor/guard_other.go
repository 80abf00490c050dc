//go:build !linux

package supervisor

// RunAsGuard returns false, because only Linux has a guard.
func RunAsGuard([]string) bool { return false }
