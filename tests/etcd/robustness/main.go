// Robustness runs the traffic generators and the validators of etcd's robustness tests.
// The script ./scenario starts the cluster and injects the faults.
//
//	robustness record DIR TRAFFIC URL...
//
// sends traffic to the members until it receives SIGTERM, and saves the history in DIR. It prints
// "started" when the faults may begin. If authentication is enabled, compactions carry the token in
// ROOT_TOKEN, and all other requests carry the one in USER_TOKEN.
//
//	robustness judge DIR
//
// validates the history in DIR, and draws it in DIR/history.html if it is not valid.
//
//	robustness draw DIR
//
// does the same, but also draws a valid history.
package main

import (
	"errors"
	"fmt"
	"os"
)

func run(args []string) error {
	switch {
	case len(args) > 3 && args[0] == "record":
		return record(args[1], args[2], args[3:])
	case len(args) == 2 && (args[0] == "judge" || args[0] == "draw"):
		return judge(args[1], args[0] == "draw")
	default:
		return errors.New("usage: robustness record DIR TRAFFIC URL... | judge DIR | draw DIR")
	}
}

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
