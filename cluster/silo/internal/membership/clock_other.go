//go:build !linux

package membership

import "time"

// bootTime reports that this system has no clock that counts suspension. So the leases of a suspended machine do not run
// down.
func bootTime() (time.Duration, bool) { return 0, false }
