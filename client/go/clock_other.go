//go:build !linux

package pawl

import "time"

var processStart = time.Now()

// now reads the monotonic clock, which on some systems stops while the machine is suspended.
func now() time.Duration { return time.Since(processStart) }
