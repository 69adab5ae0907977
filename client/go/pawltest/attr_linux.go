package pawltest

import "syscall"

// attributes let the kernel kill pawld if the test panics or times out.
func attributes() *syscall.SysProcAttr { return &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL} }
