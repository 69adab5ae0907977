//go:build !linux

package pawl

import "time"

var processStart = time.Now()

// now reads the monotonic clock. On some systems it stops while the machine sleeps.
func now() time.Duration { return time.Since(processStart) }
