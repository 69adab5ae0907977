package pawl

import (
	"time"

	"golang.org/x/sys/unix"
)

// now reads a clock that also runs while the machine sleeps, as a lease does.
func now() time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_BOOTTIME, &t); err != nil {
		panic(err) // Each kernel that Go supports has this clock.
	}
	return time.Duration(t.Nano())
}
