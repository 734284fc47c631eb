package region

import (
	"bytes"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/martinelli-go/martinelli/cluster/machine/causal"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The checker knows only transactions that add. This file has transactions that do more, and checks what they must leave behind.

var (
	basket    = setID("basket")                        // each transaction adds its number, and removes others
	latest    = wire.NewID("latest", "")               // each transaction writes its number
	local     = wire.NewID("local", "")                // a counter that is not global
	notes     = wire.NewID("notes", "mary-somerville") // of a family that may be dropped
	untouched = setID("grace-hopper")                  // no operation on it has an effect
	wallet    = commit.StateKey{Grain: wire.NewID("Wallet", ""), State: 1}
)

func setOp(id wire.ID, op crdt.SetOp[string], at uint64) commit.Operation {
	return commit.Operation{Variable: id, Op: crdt.AppendSetOp(nil, op, words), At: at}
}

// writeLate prepares a transaction now, and commits it when other entries may have come.
func (c *cluster) writeLate(sets ...string) {
	random := c.Rand()
	at := c.leader.Pos()
	transactions := len(c.history.Blocks)
	older := random.IntN(transactions + 1)
	newer := transactions - 1 - random.IntN(3)
	change := c.sets[basket.Key()].Prepare(crdt.SetOp[string]{Remove: []string{strconv.Itoa(older), strconv.Itoa(newer)}})
	assign := c.latest.Prepare(crdt.RegisterOp[string]{}, int64(c.Now()+time.Duration(c.node)*time.Second)) // the clocks differ
	version, _, _ := c.leader.Get(wallet)
	c.env.After(time.Duration(random.Int64N(int64(200*ms))), func() {
		c.writeWith(func(number int, d *commit.Decision) {
			c.removals[number] = slices.DeleteFunc(c.numbersIn(basket.Key()), func(n int) bool { return n != older && n != newer })
			assign.Value = strconv.Itoa(number)
			change.Add = []string{assign.Value}
			d.Late = true

			d.Ops = append(d.Ops, setOp(basket, change, 0), commit.Operation{Variable: latest, Op: crdt.AppendRegisterOp(nil, assign, words)})
			switch random.IntN(5) {
			case 0:
				d.Checks = []commit.Check{{Variable: basket, At: at}}
			case 1:
				d.Reads, d.Writes = []commit.Read{{Key: wallet, Version: version}}, []commit.Write{{Key: wallet, Value: []byte(assign.Value)}}
				d.Ops = append(d.Ops, commit.Operation{Variable: local, Op: crdt.CounterOp{N: 1}.Append(nil)})
			case 2:
				d.Ops = append(d.Ops, setOp(notes, crdt.SetOp[string]{Add: change.Add}, 0))
			case 3:
				d.Ops = append(d.Ops, setOp(untouched, crdt.SetOp[string]{Remove: change.Add}, 0))
			}

			for i := range d.Ops {
				d.Ops[i].At = at
			}
		}, sets...)
	})
}

// checkLateWrites compares the basket and the register with the transactions of a read that was just made.
func (c *cluster) checkLateWrites(r causal.Read) error {
	if len(c.removals) == 0 {
		return nil
	}

	transactions := r.Blocks()
	want := slices.Clone(transactions)
	value, set := c.latest.Get()
	last, _ := strconv.Atoi(value)
	if set != (len(transactions) > 0) || set && !slices.Contains(transactions, last) {
		return fmt.Errorf("%s: the register is %q beside the transactions %v", c.name, value, transactions)
	}

	for _, n := range transactions {
		if slices.Contains(c.history.Blocks[n].Causes, last) {
			return fmt.Errorf("%s: the register has transaction %d, which transaction %d has replaced", c.name, last, n)
		}

		for _, removed := range c.removals[n] {
			if i, has := slices.BinarySearch(want, removed); has {
				want = slices.Delete(want, i, i+1)
			}
		}
	}

	got := c.numbersIn(basket.Key())
	slices.Sort(got)
	if !slices.Equal(got, want) {
		return fmt.Errorf("%s: the basket has %v, and the transactions have left %v", c.name, got, want)
	}

	return nil
}

// checkRemains looks for what is deleted or dropped, in a region at rest.
func (c *cluster) checkRemains(snapshot []byte) error {
	region := c.leader.Region()
	for _, id := range []wire.ID{setID(setNames[3]), untouched, notes} {
		isDeleted := c.leader.IsDeleted(id) || region.IsDropped(id.Kind())
		if isDeleted && (c.sets[id.Key()] != nil || bytes.Contains(snapshot, []byte(id.Key()))) {
			return fmt.Errorf("%s still has %v", c.name, id)
		}
	}

	return nil
}
