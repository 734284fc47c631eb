package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/integration/internal/register"
	"github.com/martinelli-go/martinelli/integration/search/chaos/internal/lists"
	"github.com/martinelli-go/martinelli/txn"
)

// This file has the load of transactions over lists, which serial.go checks. A walk reads some lists and appends to some. A
// mark also changes a set. Lists are chosen by an index, their place, and a full list is replaced by a new one at the same
// place. Each appended element is unique, so a read shows which transactions came before it.

const (
	// walkersPerClient make transactions over lists.
	walkersPerClient = 4
	// walked is how many lists there are at a time, the first of which are hot; marked how many sets that transactions change.
	// Once so much was appended to a list, a new one takes its place: each update sends all of it.
	walked, hot, marked = 12, 3, 3
	fullList            = 40
	// cold is how many further lists there are, on which transactions rarely meet.
	cold = 1920
	// mostSteps is how many steps a transaction has, over so many lists.
	mostSteps, mostLists = 6, 3
	// marks is how many elements are added to and removed from a set, over and over.
	marks = 4
)

// The places of lists are in this order: walked, marked, the hottest, cold.
const (
	hottest   = walked + marked
	firstCold = hottest + 1
	allPlaces = firstCold + cold
)

// Kinds of operations of the walkers.
const (
	walk register.Kind = "walk" // Steps over lists
	mark register.Kind = "mark" // add Item to a set, or remove it where Amount is negative, and note that in a list
)

// walks is which lists are in use.
type walks struct {
	appended  [allPlaces]atomic.Int64
	committed atomic.Int64 // transactions so far
	ledgers   int          // of the cluster; 0: one
}

// key names the list that is now at one of the places, and counts what is appended to it.
func (w *walks) key(i int, appends int64) lists.Key {
	return listKey(i, w.appended[i].Add(appends)/fullAt(i))
}

// fullAt is how much is appended to a list at a place. The hottest lasts through many rushes, and through faults.
func fullAt(place int) int64 {
	if place == hottest {
		return 5 * fullList
	}
	return fullList
}

func listKey(i int, n int64) lists.Key { return lists.Key(fmt.Sprintf("list-%d-%d", i, n)) }

// keys are all lists that were in use at the places from one on, and before another.
func (w *walks) keys(from, to int) (all []lists.Key) {
	for i := from; i < to; i++ {
		if i >= hottest && w.appended[i].Load() == 0 { // only some loads use these
			continue
		}

		for n := range w.appended[i].Load()/fullAt(i) + 1 {
			all = append(all, listKey(i, n))
		}
	}

	return all
}

// walk makes one transaction after the other.
func (c *caller) walk() {
	for c.rest(c.load.pace.walkersRest(c.random)) {
		if c.random.IntN(5) == 0 {
			c.mark()
		} else {
			c.do(c.load.walks.draw(c.random))
		}
	}
}

// draw makes up a transaction: it mostly reads what it appends to before, often again, and sometimes after that.
func (w *walks) draw(r *rand.Rand) *operation {
	if w.ledgers > 0 && r.IntN(2) == 0 {
		return w.drawAcross(r, r.Perm(walked), 1+r.IntN(mostLedgers))
	}

	places := make([]int, 1+r.IntN(mostLists))
	for i := range places {
		places[i] = r.IntN(walked)
		if r.IntN(2) == 0 {
			places[i] = r.IntN(hot)
		}
	}

	o := &operation{Kind: walk, Own: r.IntN(2) == 0, Steps: make([]lists.Step, 1+r.IntN(mostSteps))}
	for i := range o.Steps {
		at := places[r.IntN(len(places))]
		o.Steps[i].Key = w.key(at, 0)
		read := slices.ContainsFunc(o.Steps[:i], func(s lists.Step) bool { return s.Key == o.Steps[i].Key })
		if read && r.IntN(3) > 0 || r.IntN(4) == 0 {
			o.Steps[i] = lists.Step{Key: w.key(at, 1), Append: 1} // which becomes a number of its own
		}
	}

	o.Key = string(o.Steps[0].Key)
	return o
}

// mark changes a set in a transaction.
func (c *caller) mark() {
	key := c.load.walks.key(walked+c.random.IntN(marked), 1)
	o := &operation{
		Kind: mark, Own: true, Key: string(key), Item: 1 + c.random.Int64N(marks), Amount: 1,
		Steps: []lists.Step{{Key: key}, {Key: key, Append: 1}},
	}

	if c.random.IntN(2) == 0 {
		o.Amount = -1
	}

	c.do(o)
}

// elements gives each append of the operation a value that no other append has. history.begin calls it.
func (o *operation) elements() {
	for i := range o.Steps {
		if o.Steps[i].Append != 0 {
			o.Steps[i].Append = int64(o.ID)*(mostSteps+1) + int64(i)
		}
	}
}

// step does the steps of a transaction, in the transaction of ctx if the client has begun one.
func step(ctx context.Context, c *cluster.Client, o *operation) (did []lists.Step, err error) {
	if !o.Own && o.Kind != collide && o.ID%2 == 0 {
		return lists.GetList(c, o.Steps[0].Key).WalkPlanned(ctx, o.Steps)
	}
	if !o.Own {
		return lists.GetList(c, o.Steps[0].Key).Walk(ctx, o.Steps)
	}

	for _, s := range o.Steps {
		if s.Append != 0 {
			err = lists.GetList(c, s.Key).Append(ctx, s.Append)
		} else {
			s.Read, err = lists.GetList(c, s.Key).Read(ctx)
		}

		if err != nil {
			return nil, err
		}

		did = append(did, s)
		if s.Decline {
			return did, lists.ErrDeclined
		}
	}

	if o.Kind == mark {
		set := lists.Marked.At(c, lists.Key(o.Key))
		if o.Amount > 0 {
			return did, set.Add(ctx, o.Item)
		}
		return did, set.Remove(ctx, o.Item)
	}

	return did, nil
}

// transact does a transaction and notes what it has read.
func transact(ctx context.Context, c *cluster.Client, o *operation) error {
	if !o.Own {
		did, err := step(ctx, c, o)
		o.Did = did
		return err
	}

	var did []lists.Step // of the last attempt
	steps := func(ctx context.Context) (_ []lists.Step, err error) {
		did, err = step(ctx, c, o)
		return nil, err
	}

	runTxn := txn.AtomicValue[[]lists.Step]
	if !slices.ContainsFunc(o.Steps, func(s lists.Step) bool { return s.Append != 0 }) && o.ID%4 != 0 {
		runTxn = txn.ReadAtomic
	}

	_, err := runTxn(ctx, c, steps)
	if err == nil || errors.Is(err, lists.ErrDeclined) {
		o.Did = did
	}

	return err
}

// readLists reads every list that was in use, as transactions of their own.
func (l *load) readLists(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, convergeWithin)
	defer cancel()

	var failed atomic.Value
	keys := l.walks.keys(0, allPlaces)
	var next atomic.Int64
	each(callersPerClient, func(n int) {
		for i := int(next.Add(1) - 1); i < len(keys); i = int(next.Add(1) - 1) {
			for {
				o := &operation{Client: -1, Kind: walk, Key: string(keys[i]), Steps: []lists.Step{{Key: keys[i]}}}
				err := l.call(l.clients[n%clients], o, answerWithin)
				if err == nil {
					break
				}

				if ctx.Err() != nil {
					failed.Store(fmt.Errorf("list %s: %w", keys[i], err))
					return
				}
			}
		}
	})

	err, _ := failed.Load().(error)
	return err
}
