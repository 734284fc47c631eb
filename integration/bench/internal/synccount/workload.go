package synccount

import (
	"github.com/martinelli-go/martinelli/crdt"
)

// The workloads are those of Enes, Almeida, Baquero and Leitão, "Efficient Synchronization of State-based CRDTs" (ICDE
// 2019). Every node makes one update a second.
const (
	updates = 100
	mapKeys = 1000 // each node owns an equal share
	mapPart = 10   // an update sets a tenth of the node's keys, rounded up
)

// workload is a type of variable, and the updates that nodes make.
type workload[L crdt.Lattice[L]] struct {
	codec crdt.Codec[L]
	// update makes the nth update of one of the nodes, all counted from 0. It returns the delta.
	update  func(state L, node, nodes, n int) L
	updates int           // of each node
	carried func(delta L) // if set, it sees each delta in each message of a silo
}

type registers = crdt.GMap[int, *crdt.MaxRegister[int]]

var (
	numbers = crdt.IntCodec[int]()

	sets = workload[*crdt.GSet[int]]{
		codec: crdt.GSetCodec(numbers), updates: updates,
		update: func(s *crdt.GSet[int], node, _, n int) *crdt.GSet[int] { return s.Add(node*updates + n) },
	}
	counters = workload[*crdt.GCounter]{
		codec: crdt.CodecOf(crdt.DecodeGCounter), updates: updates,
		update: func(c *crdt.GCounter, node, _, _ int) *crdt.GCounter { return c.Add(crdt.Actor(node+1), 1) },
	}
	registerMaps = workload[*registers]{codec: crdt.GMapCodec(numbers, crdt.MaxRegisterCodec(numbers)), update: setKeys, updates: updates}
)

// setKeys goes round the keys that a node owns.
func setKeys(m *registers, node, nodes, n int) *registers {
	own := mapKeys / nodes
	each := (own + mapPart - 1) / mapPart
	delta := new(registers)
	for i := range each {
		key := node*own + (n*each+i)%own
		delta.Join(m.Update(key, func(r *crdt.MaxRegister[int]) *crdt.MaxRegister[int] { return r.Set(n) }))
	}

	return delta
}
