//go:build !linux

package membership

import "time"

// bootTime reports that this system has no clock that counts suspension. So the time of a suspension does not count against a
// lease.
func bootTime() (time.Duration, bool) { return 0, false }
