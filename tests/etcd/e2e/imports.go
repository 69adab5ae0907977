//go:build tools

// Package e2e imports what etcd's test files need, so that `go mod tidy` keeps those modules.
package e2e

import (
	_ "go.etcd.io/etcd/tests/v3/common"
	_ "go.etcd.io/etcd/tests/v3/e2e"
	_ "go.etcd.io/etcd/tests/v3/framework/integration"
)
