package world

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/dataflow"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/integration/simulate/internal/growth"
	"github.com/martinelli-go/martinelli/txn"
)

// The workload inflation adds elements to sets, and never removes one. So no run of a process may miss an element that an
// earlier run has seen, and none may leave a bound set. The checkers record each step backwards when it happens, because a
// later run repairs the outputs.

// viewReaders is how many processes read the view. There are several, so that a move concerns some of them.
const viewReaders = 3

// promptWrite is the time within which a write must succeed for the checkers to rely on it. A slower one may have been only on
// a silo that was down or cut off, which the manual excuses.
const promptWrite = 500 * time.Millisecond

// inflation has what the processes of the workload have seen.
type inflation struct {
	w *world

	replicated sync.Map // by element: the *operation that has promptly written it to a majority
	outages    list[outage]
	losses     list[loss]

	mu   sync.Mutex
	seen map[string]map[int64]int64 // by job and element: the tick at which the first read that showed it ended
}

// loss says that an element was missing after it had been seen.
type loss struct {
	element int64
	tick    int64
	where   string
}

// outage is a period in which a majority of some variable's replicas may have been down.
type outage struct{ from, to int64 }

func newInflation(w *world) *inflation {
	return &inflation{w: w, seen: map[string]map[int64]int64{}}
}

// processes returns those of the workload that report what they read.
func (in *inflation) processes() []grains.Kind {
	all := []grains.Kind{dataflow.ForEach("read-growing", growth.Inputs, in.readVariable).Kind()}

	for i := range viewReaders {
		name := fmt.Sprint("read-union-", i)
		read := func(ctx context.Context, t *dataflow.Turn) error { return in.readView(ctx, t, name, i == 0) }
		all = append(all, dataflow.Process(name, read, dataflow.Round(200*time.Millisecond)).Kind())
	}

	return all
}

func (in *inflation) readVariable(ctx context.Context, t *dataflow.Turn, key int64) error {
	return in.run(ctx, t, fmt.Sprint("read-growing/", key), func() (iter.Seq[int64], error) { return growth.Inputs.At(t, key).All(ctx) })
}

func (in *inflation) readView(ctx context.Context, t *dataflow.Turn, job string, shared bool) error {
	read := func(ctx context.Context, t *dataflow.Turn) (iter.Seq[int64], error) {
		return dataflow.On(t, growth.Union).All(ctx)
	}

	return in.run(ctx, t, job, func() (iter.Seq[int64], error) {
		if shared {
			return dataflow.Shared(ctx, t, "union", read)
		}

		return read(ctx, t)
	})
}

// run is one run of a job. It counts only if its write succeeds, because a silo that has lost the job may still read.
func (in *inflation) run(ctx context.Context, t *dataflow.Turn, job string, read func() (iter.Seq[int64], error)) error {
	began := in.w.tick()
	all, err := read()
	if err != nil {
		return err
	}

	elements := slices.Sorted(all)
	ended := in.w.tick()

	if err := growth.LastRuns.On(t).Set(ctx, job, began); err != nil {
		return err
	}

	in.compare(job, elements, began, ended)

	return nil
}

// compare records the elements that a read lacks although an earlier read of the same job has shown them.
func (in *inflation) compare(job string, elements []int64, began, ended int64) {
	in.mu.Lock()
	defer in.mu.Unlock()

	if in.seen[job] == nil {
		in.seen[job] = map[int64]int64{}
	}
	seen := in.seen[job]

	for _, element := range slices.Sorted(maps.Keys(seen)) {
		if _, found := slices.BinarySearch(elements, element); !found && seen[element] < began {
			in.lose(element, fmt.Sprintf("the run #%d of %s, although a run had seen it at #%d", began, job, seen[element]))
		}
	}

	for _, element := range elements {
		if seen[element] == 0 {
			seen[element] = ended
		}
	}
}

func (in *inflation) lose(element int64, where string) {
	in.w.note("the element %d is missing in %s", element, where)
	in.losses.add(loss{element, in.w.tick(), where})
}

func startInflation(w *world) workload {
	in := w.inflation

	w.repeat(3, 150*time.Millisecond, in.addElement)
	go in.watchMembership()
	go in.watchOutputs()
	for _, set := range growth.BoundSets() {
		go in.watchBound(set)
	}

	return workload{check: in.check}
}

// addElement writes to a majority of the replicas, or in a transaction.
func (in *inflation) addElement() {
	key := rand.Int64N(4 * int64(in.w.plan.Value("keys")))
	o := in.w.begin("grow %d", key)
	began := time.Now()

	succeeded := in.w.do(o, func(ctx context.Context, c grains.Caller) error {
		if oneIn(3) {
			return txn.Atomic(ctx, c, func(ctx context.Context) error { return growth.Inputs.At(c, key).Add(ctx, o.id) })
		}

		return growth.Inputs.At(c, key).Add(variable.WithLevel(ctx, variable.Majority), o.id)
	})

	if succeeded && time.Since(began) < promptWrite {
		in.replicated.Store(o.id, o)
	}
}

// watchMembership notes when two silos may have been down at once. With three silos that is no excuse: a process needs the
// votes of two, and waits until both serve.
func (in *inflation) watchMembership() {
	before := in.w.main.client.Membership()
	since := in.w.tick()

	for backoff.Sleep(in.w.alive, 100*time.Millisecond) {
		now := in.w.main.client.Membership()

		// The client may have missed versions, but a silo that was down returns as another incarnation.
		machines := in.w.main.nodes()
		down := 0
		for _, n := range machines {
			earlier, wasUp := livingAt(before, n.addr)
			later, isUp := livingAt(now, n.addr)
			if !wasUp || !isUp || later != earlier {
				down++
			}
		}
		if down >= 2 && len(machines) > 3 {
			in.outages.add(outage{since, in.w.tick()})
		}

		if now.Number != before.Number {
			before = now
			since = in.w.tick()
		}
	}
}

// livingAt returns the incarnation that is up at an address.
func livingAt(table *view.Table, addr string) (view.Run, bool) {
	for _, m := range table.Members {
		if m.Addr == addr && m.Alive() {
			return m.Run, true
		}
	}

	return view.Run{}, false
}

// watchOutputs fails if the write of a run replaces that of a later run.
func (in *inflation) watchOutputs() {
	latest := map[string]int64{}

	for cursor := new(variable.Cursor); backoff.Sleep(in.w.alive, 300*time.Millisecond); {
		for change, err := range growth.LastRuns.On(in.w.main.client).Watch(in.w.alive, cursor) {
			if err != nil {
				break
			}

			for _, entry := range change.Added {
				if entry.Value < latest[entry.Key] {
					in.w.fail("late-outputs", "the output of the run #%d of %s has replaced that of #%d", entry.Value, entry.Key, latest[entry.Key])
				}
				latest[entry.Key] = entry.Value
			}
		}
	}
}

// watchBound records the elements that leave a bound set.
func (in *inflation) watchBound(set variable.Var[*variable.SetHandle[int64]]) {
	for cursor := new(variable.Cursor); backoff.Sleep(in.w.alive, 300*time.Millisecond); {
		for change, err := range set.On(in.w.main.client).Watch(in.w.alive, cursor) {
			if err != nil {
				break
			}

			for _, element := range change.Removed {
				in.lose(element, "the set "+set.Name+", which had it")
			}
		}
	}
}

func (in *inflation) check() {
	w := in.w

	// The processes must catch up in the end, or they could satisfy the other checks by never running.
	w.eventually("inflation", in.haveCaughtUp)

	for _, lost := range in.losses.all() {
		write, replicated := in.replicated.Load(lost.element)
		excuses := func(o outage) bool { return lost.element < o.to && o.from < lost.tick }
		if replicated && !slices.ContainsFunc(in.outages.all(), excuses) && !w.mayBeLost(write.(*operation)) {
			w.fail("inflation", "the element of %v is missing in %s", write, lost.where)
		}
	}
}

// haveCaughtUp returns an error unless each job and each bound set has all elements that were promptly written.
func (in *inflation) haveCaughtUp(ctx context.Context) error {
	var wanted []int64
	for element, write := range in.replicated.Range {
		if !in.w.mayBeLost(write.(*operation)) {
			wanted = append(wanted, element.(int64))
		}
	}
	slices.Sort(wanted)

	for _, set := range growth.BoundSets() {
		all, err := set.On(in.w.main.client).All(ctx)
		if err != nil {
			return err
		}

		bound := slices.Collect(all)
		if i := slices.IndexFunc(wanted, func(element int64) bool { return !slices.Contains(bound, element) }); i >= 0 {
			return fmt.Errorf("the set %s lacks the element %d", set.Name, wanted[i])
		}
	}

	in.mu.Lock()
	defer in.mu.Unlock()

	// One job reads the element's variable, and each reader of the view has it too.
	for _, element := range wanted {
		jobs := 0
		for _, seen := range in.seen {
			if seen[element] != 0 {
				jobs++
			}
		}

		if jobs != 1+viewReaders {
			return fmt.Errorf("%d jobs have seen the element %d, not %d", jobs, element, 1+viewReaders)
		}
	}

	return nil
}
