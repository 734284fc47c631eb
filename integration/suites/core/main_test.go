// Package core tests calls, transactions, states and reminders on whole clusters, in memory and as real processes.
package core

import (
	"flag"
	"os"
	"testing"
)

// Most tests here wait, for elections and leases: more run at once than there are processors, unless the command line
// says how many.
func TestMain(m *testing.M) {
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}
