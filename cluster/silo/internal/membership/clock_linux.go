package membership

import (
	"time"

	"golang.org/x/sys/unix"
)

// bootTime reads the boot clock, which includes the time during which the machine was suspended, as leases require.
func bootTime() (time.Duration, bool) {
	var t unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &t) != nil {
		return 0, false
	}
	return time.Duration(t.Nano()), true
}
