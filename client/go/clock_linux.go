package pawl

import (
	"time"

	"golang.org/x/sys/unix"
)

// now reads a clock that keeps running while the machine is suspended, because leases expire
// during that time too.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // Every kernel that Go supports has this clock.
	}
	return time.Duration(t.Nano())
}
