package deltasync

import (
	"fmt"

	"github.com/martinelli-go/martinelli/cluster/machine"
	"github.com/martinelli-go/martinelli/crdt"
)

// Two nodes keep a counter equal. The function step is their host: it carries each frame at once.
func Example() {
	counters := map[machine.NodeID]*crdt.GCounter{1: crdt.NewGCounter(), 2: crdt.NewGCounter()}
	nodes := map[machine.NodeID]*Machine[*crdt.GCounter]{}
	for id, state := range counters {
		nodes[id] = New(Config[*crdt.GCounter]{Self: id, Incarnation: 1, State: state, Coder: NewCounterCoder})
	}

	var step func(machine.NodeID, Input)
	step = func(id machine.NodeID, in Input) {
		for _, e := range nodes[id].Step(0, in, nil) {
			if send, ok := e.(Send); ok {
				step(send.To, Received{From: id, Frame: send.Frame})
			}
		}
	}

	step(1, Up{Peer: 2})
	step(2, Up{Peer: 1})
	step(1, Changed[*crdt.GCounter]{Delta: counters[1].Add(1, 3)})
	step(2, Changed[*crdt.GCounter]{Delta: counters[2].Add(2, 4)})

	for range 5 { // periods
		step(1, Tick{})
		step(2, Tick{})
	}

	fmt.Println(counters[1].Value(), counters[2].Value())
	// Output: 7 7
}
