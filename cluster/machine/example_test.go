package machine_test

import (
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine"
)

// detector suspects a node that has been silent for three seconds. Its input reports whether a heartbeat has arrived.
type detector struct {
	heard     time.Duration
	suspected bool
}

func (d *detector) Step(now time.Duration, heartbeat bool, out []string) []string {
	switch {
	case heartbeat:
		d.heard = now
		d.suspected = false
	case !d.suspected && now-d.heard >= 3*time.Second:
		d.suspected = true
		out = append(out, "suspect")
	}

	return out
}

// The host gives the machine the time, so a test needs no clock.
func ExampleMachine() {
	var m machine.Machine[bool, string] = &detector{}
	fmt.Println(m.Step(1*time.Second, true, nil))
	fmt.Println(m.Step(2*time.Second, false, nil))
	fmt.Println(m.Step(4*time.Second, false, nil))
	// Output:
	// []
	// []
	// [suspect]
}
