package host

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// keep makes a view in which variables are kept on these nodes, and all are up.
func (w *world) keep(nodes ...int) {
	v := w.views.Current()
	silos := slices.Clone(v.Members)
	for i := range silos {
		silos[i].Voter = false
		silos[i].State = view.Joining
		if slices.Contains(nodes, i) {
			silos[i].State = view.Active
		}
	}

	w.views.Set(view.Frozen(v.Number+1, nil, silos...))
}

func (w *world) index(id view.SiloID) int {
	return slices.IndexFunc(w.nodes, func(n *node) bool { return n.id == id })
}

// displaced returns a variable of two replicas, one of which, old, gives way to node 4.
func (w *world) displaced() (id wire.ID, old, stays int) {
	for n := 0; ; n++ {
		id := wire.NewID("test.Bags", fmt.Sprint(n))
		w.keep(0, 1, 2, 3, 4)
		now := w.views.Current().Replicas(id, 2)
		w.keep(0, 1, 2, 3)
		was := w.views.Current().Replicas(id, 2)
		if now[0].ID == w.nodes[4].id || now[1].ID == w.nodes[4].id {
			for _, r := range was {
				if r.ID != now[0].ID && r.ID != now[1].ID {
					old = w.index(r.ID)
				} else {
					stays = w.index(r.ID)
				}
			}

			return id, old, stays
		}
	}
}

// What a replica has acknowledged, and has not told the others when it ceases to be one, reaches those that
// are: it was cut off meanwhile, or stopped.
func TestWhatAFormerReplicaHoldsIsNotLost(t *testing.T) {
	t.Parallel()
	for _, restarted := range []bool{false, true} {
		t.Run(fmt.Sprint("restarted ", restarted), func(t *testing.T) {
			t.Parallel()

			w := newWorld(t, 5, 1)
			hosts := w.startAll()
			id, old, stays := w.displaced()
			require.NoError(t, hosts[stays].Mutate(t.Context(), id, add("a")))
			w.synced()
			w.partition(old)
			require.NoError(t, hosts[old].Mutate(t.Context(), id, add("b")))
			require.Equal(t, "a", of(t, hosts[stays], id))

			w.keep(0, 1, 2, 3, 4)
			if restarted {
				w.close(old)
				hosts[old] = w.start(old)
			}

			hasWarning := func() bool {
				var f wire.Findings
				hosts[old].Examine(&f)
				return len(f.Troubles) > 0
			}

			w.eventually("the former replica says that it cannot hand over", hasWarning)
			w.partition()
			w.eventually("what was acknowledged is with the replicas", func() bool {
				return of(t, hosts[stays], id) == "a b" && of(t, hosts[4], id) == "a b" && !hasWarning()
			})
			w.synced()
			w.equal("test.Bags")
		})
	}
}

// The ledger and the membership have separate logs. The new replica was ahead in the ledger, and the former replica in the
// membership, so each applied a transaction's delta while the other was the replica.
func TestWhatABlockDidDuringAMoveIsNotLost(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 5, 1)
	hosts := w.startAll()
	var id wire.ID
	var old int
	for n := 0; ; n++ {
		id = wire.NewID("test.Lone", fmt.Sprint(n))
		w.keep(0, 1, 2, 3, 4)
		now := w.views.Current().Replicas(id, 1)[0].ID
		w.keep(0, 1, 2, 3)

		if now == w.nodes[4].id {
			old = w.index(w.views.Current().Replicas(id, 1)[0].ID)
			break
		}
	}

	w.synced()
	op, err := crdt.DecodeSetOp(add("a"), text)
	require.NoError(t, err)

	delta := []Delta{{id, op.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)}}
	for i, h := range hosts {
		if i != old {
			require.NoError(t, h.ApplyAt(1, delta))
			require.NoError(t, h.Durable(t.Context()))
		}
	}

	w.keep(0, 1, 2, 3, 4)
	w.synced()
	require.NoError(t, hosts[old].ApplyAt(1, delta))
	w.eventually("the new replica has it", func() bool { return of(t, hosts[4], id) == "a" })
}

// A silo that has left keeps its vote while nobody can take it, and with that its place.
func TestTheOnlyReplicaHandsOverBeforeItsStoreIsRemoved(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		w.inZones("abc")
		id := wire.NewID("test.Lone", "k")
		leaves := w.index(w.views.Current().Replicas(id, 1)[0].ID)
		require.NoError(t, w.host(leaves).Mutate(t.Context(), id, add("a")))
		v := w.views.Current()
		silos := slices.Clone(v.Members)
		silos[leaves].State = view.Dead
		silos[leaves].Voter = true
		w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		require.NoError(t, w.host(leaves).HandOver(t.Context()))

		w.close(leaves)
		time.Sleep(time.Minute)
		w.die(leaves)
		w.serves(w.hostOf(w.views.Current().Replicas(id, 1)[0]), id, "a")
	})
}

// Two silos are drained at once. The only copy must not end up with the one that has already handed over.
func TestSilosThatLeaveTogetherHandOverToOneThatStays(t *testing.T) {
	t.Parallel()
	for name, seenAs := range map[string]view.State{"the other is leaving": view.Leaving, "the other is gone": view.Dead} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, 3, func(t *testing.T, w *world) {
				id := wire.NewID("test.Lone", "k")
				line := w.views.Current().Replicas(id, wire.Everywhere)
				holder := w.index(line[0].ID)
				heir := w.index(line[1].ID)
				stays := w.index(line[2].ID)
				require.NoError(t, w.host(holder).Mutate(t.Context(), id, add("a")))
				require.NoError(t, w.host(heir).HandOver(t.Context()))

				v := w.views.Current()
				silos := slices.Clone(v.Members)
				silos[holder].State = view.Dead
				silos[holder].Voter = false
				silos[heir].State = seenAs
				silos[heir].Voter = true
				w.views.Set(view.Frozen(v.Number+1, nil, silos...))
				ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
				defer cancel()
				require.NoError(t, w.host(holder).HandOver(ctx))

				w.close(holder)
				w.close(heir)
				w.die(heir)
				w.serves(w.host(stays), id, "a")
			})
		})
	}
}

func TestTheOnlyReplicaNeedsAnActiveReceiver(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		holder := w.index(w.views.Current().Replicas(id, 1)[0].ID)
		require.NoError(t, w.host(holder).Mutate(t.Context(), id, add("a")))

		handOverTo := func(last view.State) error {
			v := w.views.Current()
			silos := slices.Clone(v.Members)
			silos[holder].State = view.Dead
			silos[holder].Voter = true
			silos[1-holder].State = last
			silos[1-holder].Voter = true
			w.views.Set(view.Frozen(v.Number+1, nil, silos...))
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()

			return w.host(holder).HandOver(ctx)
		}
		require.ErrorIs(t, handOverTo(view.Dead), context.DeadlineExceeded)
		require.ErrorIs(t, handOverTo(view.Leaving), context.DeadlineExceeded)
		require.Equal(t, 1, w.host(holder).SoleCopies())
		require.NoError(t, handOverTo(view.Active))
		require.Zero(t, w.host(holder).SoleCopies())

		w.close(holder)
		w.die(holder)
		w.serves(w.host(1-holder), id, "a")
	})
}

// The silo that refuses is the first choice for some variables, and the second for others.
func TestAHandoverTriesAllReceiversOfEachVariable(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		const holder, refuses = 0, 1
		for n := range 20 {
			require.NoError(t, w.host(holder).Mutate(t.Context(), wire.NewID("test.Bags", fmt.Sprint(n)), add("a")))
		}

		require.NoError(t, w.host(holder).Mutate(t.Context(), wire.NewID("test.Count", "n"), plus(1)))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		require.NoError(t, w.host(refuses).HandOver(ctx))
		v := w.views.Current()
		silos := slices.Clone(v.Members)
		silos[holder].State = view.Dead
		silos[holder].Voter = true
		silos[refuses].State = view.Leaving
		w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		require.NoError(t, w.host(holder).HandOver(ctx))
	})
}

// Each replica finds the write at the other, but neither is going to stay.
func TestTwoReplicasDoNotHandOverToEachOther(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Bags", "k")
		line := w.views.Current().Replicas(id, wire.Everywhere)
		first := w.index(line[0].ID)
		second := w.index(line[1].ID)
		stays := w.index(line[2].ID)
		require.NoError(t, w.host(first).Mutate(t.Context(), id, add("a")))

		v := w.views.Current()
		silos := slices.Clone(v.Members)
		silos[first].State = view.Leaving
		silos[second].State = view.Leaving
		w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()

		require.NoError(t, w.host(first).HandOver(ctx))
		require.NoError(t, w.host(second).HandOver(ctx))

		w.close(first)
		w.close(second)
		w.die(first)
		w.die(second)
		w.serves(w.host(stays), id, "a")
	})
}

// What a silo that leaves has acknowledged is with others before it has gone.
func TestALeavingSiloHandsOver(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 3, 1)
	hosts := w.startAll()
	w.synced()

	w.mu.Lock()
	w.drop = 1
	w.mu.Unlock()

	id := wire.NewID("test.Bags", "k")
	n := wire.NewID("test.Count", "n")
	leaves := w.index(w.views.Current().Replicas(id, 2)[0].ID)
	require.NoError(t, hosts[leaves].Mutate(t.Context(), id, add("a")))
	require.NoError(t, hosts[leaves].Mutate(t.Context(), n, plus(5)))
	w.notify(leaves, false)
	require.NoError(t, hosts[leaves].HandOver(t.Context()))
	require.NoError(t, hosts[leaves].Mutate(t.Context(), n, plus(2)), "it goes to another replica")
	require.NoError(t, hosts[leaves].Mutate(t.Context(), id, add("b")))

	var read string
	require.NoError(t, hosts[leaves].Read(t.Context(), id, func(o wire.Object) { read = o.String() }))
	require.Contains(t, read, "b", "and so do reads")

	admitted := target{hosts[leaves].placement.Load(), hosts[leaves].cfg.Kinds[n.Kind()].Variable(), n}
	_, err := hosts[leaves].writer.mutate(t.Context(), admitted, plus(100), "")
	require.ErrorIs(t, err, wire.ErrNotExecuted, "a write that was admitted just before")

	op, err := crdt.DecodeSetOp(add("b"), text)
	require.NoError(t, err)
	decided := []Delta{{wire.NewID("test.Bags", "decided"), op.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)}}
	require.NoError(t, hosts[leaves].ApplyAt(1, decided), "the ledger goes on")
	w.close(leaves)

	for i, h := range hosts {
		if i != leaves {
			require.Contains(t, of(t, h, id), "a")
		}
	}

	w.mu.Lock()
	w.drop = 0
	w.mu.Unlock()

	for i, h := range hosts {
		if i != leaves {
			w.eventually("the count is everywhere", func() bool { return value(t, h, n) == 7 })
		}
	}

	alone := w.start(leaves)
	require.NoError(t, alone.Mutate(t.Context(), id, add("b")))

	for i := range hosts {
		if i != leaves {
			w.notify(i, false)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()

	require.ErrorIs(t, alone.HandOver(ctx), context.DeadlineExceeded, "there is nobody")
}

// A replica shows a delta before its disk has it. A power cut there would lose what the leaving silo has acknowledged.
func TestAHandOverWaitsForTheReceiversDisk(t *testing.T) {
	t.Parallel()

	w := newWorld(t, 2, 1)
	hosts := w.startAll()
	w.synced()
	id := wire.NewID("test.Bags", "k")

	w.nodes[1].stalled.Lock()
	resume := sync.OnceFunc(w.nodes[1].stalled.Unlock)
	defer resume()

	require.NoError(t, hosts[0].Mutate(t.Context(), id, add("a")))
	w.eventually("the hashes are equal", func() bool { return hosts[1].table.hash(id) == hosts[0].table.hash(id) })

	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()

	require.ErrorIs(t, hosts[0].HandOver(ctx), context.DeadlineExceeded)
	resume()
	require.NoError(t, hosts[0].HandOver(t.Context()))
	w.close(0)
	w.crash(1, 0)
	require.Equal(t, "a", of(t, w.start(1), id))
}

// During a step of the state machine, a variable may show a delta that is not queued yet.
func TestNoAnswerThatPromisesTheDiskOvertakesAStep(t *testing.T) {
	t.Parallel()

	id := wire.NewID("test.Bags", "k")
	op, err := crdt.DecodeSetOp(add("a"), text)
	require.NoError(t, err)

	delta := op.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)
	for _, r := range []request{{op: opDiffer, kind: id.Kind()}, {op: opSendDelta, kind: id.Kind(), key: id.Key(), body: delta}} {
		w := newWorld(t, 2, 1)
		hosts := w.startAll()
		w.synced()

		// A lock of the test's own stands for replicator.mu, which would hold up the committer too.
		require.Same(t, &hosts[1].replicator.mu, hosts[1].queue.joinLock)
		var step sync.Mutex
		hosts[1].queue.joinLock = &step

		step.Lock()
		answered := make(chan error, 1)
		go func() {
			_, err := hosts[0].remote.ask(t.Context(), hosts[1].cfg.Self, r.append(nil))
			answered <- err
		}()
		assert.Never(t, func() bool { return len(answered) > 0 }, 50*time.Millisecond, 5*time.Millisecond, "operation %d", r.op)
		step.Unlock()

		require.NoError(t, <-answered)
	}
}

// A receiver that fails may have lost power, so what was equal there is compared again in the next round.
func TestAHandOverForgetsWhatWasEqualAtAReceiverThatFails(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		h := w.host(0)
		id := wire.NewID("test.Bags", "k")
		require.NoError(t, h.Mutate(t.Context(), id, add("a")))
		w.eventually("the hashes are equal", func() bool { return w.host(1).table.hash(id) == h.table.hash(id) })
		d := h.departure
		d.collect()

		w.refuse(func(r request) bool { return r.op == opDiffer })
		require.Error(t, d.transfer.round(t.Context(), h.placement.Load(), d.routeOf))
		require.Empty(t, d.transfer.confirmed)

		w.refuse(nil)
		require.NoError(t, d.transfer.round(t.Context(), h.placement.Load(), d.routeOf))
		require.Contains(t, d.transfer.confirmed, id)
	})
}

// leave makes a view in which some nodes are leaving, and have no vote.
func (w *world) leave(nodes ...int) {
	v := w.views.Current()
	silos := slices.Clone(v.Members)
	for _, i := range nodes {
		silos[i].State = view.Leaving
		silos[i].Voter = false
		silos[i].Since = v.Number + 1
	}

	w.views.Set(view.Frozen(v.Number+1, nil, silos...))
}

// loneOn writes "a" to n variables whose only replica is a node.
func (w *world) loneOn(node, n int) (ids []wire.ID) {
	for key := 0; len(ids) < n; key++ {
		id := wire.NewID("test.Lone", fmt.Sprint(key))
		if w.views.Current().IsReplica(id, 1, w.nodes[node].id) {
			require.NoError(w.t, w.host(node).Mutate(w.t.Context(), id, add("a")))
			ids = append(ids, id)
		}
	}

	return ids
}

func (w *world) timesAsked(op uint64) int {
	w.mu.Lock()
	defer w.mu.Unlock()

	return w.asked[op]
}

func TestALeavingSiloCopiesInBulkAndThenOnlyWhatHasChanged(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		h := w.host(0)
		ids := w.loneOn(0, 3*maxPerRequest)
		w.leave(0)

		require.NoError(t, h.CopyOut(t.Context()))
		require.Equal(t, 3, w.timesAsked(opSendStates))
		require.NoError(t, h.Mutate(t.Context(), ids[0], add("b")), "it still serves")

		compared := w.timesAsked(opDiffer)
		require.NoError(t, h.HandOver(t.Context()))
		require.Equal(t, compared+2, w.timesAsked(opDiffer), "one batch is compared and confirmed")
		require.ErrorAs(t, h.Mutate(t.Context(), ids[0], add("c")), new(*NotCounted))

		w.close(0)
		w.die(0)
		w.serves(w.host(1), ids[0], "a b")
		for _, id := range ids[1:] {
			w.serves(w.host(1), id, "a")
		}
	})
}

func TestAnEarlierReleaseGetsVariablesOneByOne(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		ids := w.loneOn(0, 3)
		w.old(1)
		w.leave(0)

		require.NoError(t, w.host(0).HandOver(t.Context()))
		require.Zero(t, w.timesAsked(opSendStates))

		w.close(0)
		w.die(0)
		for _, id := range ids {
			w.serves(w.host(1), id, "a")
		}
	})
}

func TestWhatWentToACrashedReceiverIsSentAgain(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.loneOn(0, 1)[0]
		line := w.views.Current().Replicas(id, wire.Everywhere)
		crashes, stays := w.index(line[1].ID), w.index(line[2].ID)
		w.leave(0)
		require.NoError(t, w.host(0).CopyOut(t.Context()))

		w.close(crashes)
		w.die(crashes)
		require.NoError(t, w.host(0).HandOver(t.Context()))

		w.close(0)
		w.die(0)
		w.serves(w.host(stays), id, "a")
	})
}

func TestAHandoverWaitsForAMarkInWhichTheSiloLeaves(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		h := w.host(0)
		id := w.loneOn(0, 1)[0]
		h.ApplyMark(w.views.Current().Number)
		w.leave(0)

		handedOver := make(chan error, 1)
		go func() { handedOver <- h.HandOver(t.Context()) }()
		time.Sleep(2 * time.Second)
		require.Empty(t, handedOver)

		op, err := crdt.DecodeSetOp(add("b"), text)
		require.NoError(t, err)
		require.NoError(t, h.ApplyAt(1, []Delta{{id, op.Effect(&crdt.Minter{Actor: 900}).Append(nil, text)}}))
		h.ApplyMark(w.views.Current().Number)

		require.NoError(t, <-handedOver)

		w.close(0)
		w.die(0)
		w.serves(w.host(1), id, "a b")
	})
}

// The second silo in the variable's order is leaving too, so the only replica hands over to the third.
func TestANewReplicaWithoutAnEarlierOneAsksAllKeepers(t *testing.T) {
	t.Parallel()
	for name, reachable := range map[string]bool{"the keeper answers": true, "the keeper is cut off": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			simulate(t, 3, func(t *testing.T, w *world) {
				id := w.loneOn(0, 1)[0]
				line := w.views.Current().Replicas(id, wire.Everywhere)
				next, storageSilo := w.index(line[1].ID), w.index(line[2].ID)
				w.leave(0, next)
				require.NoError(t, w.host(0).HandOver(t.Context()))

				w.close(0)
				w.partition(storageSilo)
				w.die(0)
				began := time.Now()
				if reachable {
					time.AfterFunc(storageSiloTimeout/2, func() { w.partition() })
				}

				var empty bool
				require.NoError(t, w.host(next).Read(t.Context(), id, func(o wire.Object) { empty = o.Empty() }))
				require.Equal(t, !reachable, empty)
				require.LessOrEqual(t, time.Since(began), storageSiloTimeout+maxRetryDelay)
			})
		})
	}
}

func TestANewReplicaGetsWhatWasHandedToAKeeperThatLags(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.loneOn(0, 1)[0]
		next := w.nodesInOrder(id)[1]
		w.leave(0, next)
		require.NoError(t, w.host(0).HandOver(t.Context()))

		w.host(next).Applied(7) // the storage silo never gets there
		w.close(0)
		w.die(0)
		began := time.Now()

		empty := true
		require.NoError(t, w.host(next).Read(t.Context(), id, func(o wire.Object) { empty = o.Empty() }))
		require.False(t, empty)
		require.LessOrEqual(t, time.Since(began), storageSiloTimeout+lagTimeout+2*maxRetryDelay)
	})
}

func TestANewReplicaAsksAgainIfASiloLeavesBeforeItHasAnswered(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := wire.NewID("test.Lone", "k")
		nodes := w.nodesInOrder(id)
		newReplica := nodes[0]
		leaver := nodes[1]
		storageSilo := nodes[2]
		w.keep(leaver, storageSilo)
		require.NoError(t, w.host(leaver).Mutate(t.Context(), id, add("a")))
		time.Sleep(time.Second)

		// The new replica lists the storage silo before the handover, and never hears from the earlier replica.
		w.leave(leaver)
		w.partition(leaver)
		w.notify(newReplica, true)
		time.Sleep(time.Second)

		w.mu.Lock()
		w.cut[[2]int{leaver, storageSilo}] = false
		w.cut[[2]int{storageSilo, newReplica}] = true // delays the storage silo's own handover
		w.mu.Unlock()
		require.NoError(t, w.host(leaver).HandOver(t.Context()))
		w.close(leaver)
		w.die(leaver)

		empty := true
		require.NoError(t, w.host(newReplica).Read(t.Context(), id, func(o wire.Object) { empty = o.Empty() }))
		require.False(t, empty)
	})
}

// The sender's view lags, and still shows an incarnation that has handed over and ended.
func TestARestartedSiloTakesNoHandoverBeforeItHasJoined(t *testing.T) {
	t.Parallel()
	simulate(t, 2, func(t *testing.T, w *world) {
		w.loneOn(0, 1)
		w.leave(0)
		w.close(1)
		w.reopen(1)
		require.ErrorContains(t, w.host(0).HandOver(t.Context()), "has not joined the cluster yet")

		w.notify(1, true)
		require.NoError(t, w.host(0).HandOver(t.Context()))
	})
}

// Two silos leave. The second becomes the replica of what the first has handed to the third.
func TestKeysAreListedWhileTheirNewReplicaLeavesToo(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.loneOn(0, 1)[0]
		nodes := w.nodesInOrder(id)
		w.leave(nodes[0], nodes[1])
		require.NoError(t, w.host(0).HandOver(t.Context()))

		w.mu.Lock()
		w.cut[[2]int{nodes[1], nodes[2]}] = true // delays the catch-up
		w.mu.Unlock()
		w.close(0)
		w.die(0)

		keys, err := w.host(nodes[2]).Keys(t.Context(), id.Kind())
		require.NoError(t, err)
		require.Equal(t, []string{id.Key()}, keys)
	})
}

// A voter that restarts is a replica while it joins. It loses its vote, and the next replica is a dead voter that loses its own.
func TestANewReplicaAsksASiloThatIsNotAKeeperAnyMore(t *testing.T) {
	t.Parallel()
	simulate(t, 3, func(t *testing.T, w *world) {
		id := w.loneOn(0, 1)[0]
		nodes := w.nodesInOrder(id)
		w.close(nodes[1])
		w.notify(nodes[1], false)

		w.mu.Lock()
		w.cut[[2]int{0, nodes[2]}] = true // delays the handover
		w.mu.Unlock()

		v := w.views.Current()
		silos := slices.Clone(v.Members)
		silos[0].State = view.Joining
		silos[0].Voter = false
		w.views.Set(view.Frozen(v.Number+1, nil, silos...))
		time.Sleep(time.Second)
		w.die(nodes[1])

		empty := true
		require.NoError(t, w.host(nodes[2]).Read(t.Context(), id, func(o wire.Object) { empty = o.Empty() }))
		require.False(t, empty)
	})
}
