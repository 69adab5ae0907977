//go:build !linux

package pawltest

import "syscall"

func attributes() *syscall.SysProcAttr { return nil }
