package host

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// How a new replica hears from those before it. It asks each silo for the hashes of all that it has, and then, many
// variables at a time, for what it has more. What several silos have is fetched from one of them: each is asked in
// another order, and not for what has become equal meanwhile.

const (
	// arrivalPause is the time between two rounds of asking those that have not answered.
	arrivalPause = 50 * time.Millisecond
	// listTime is for how long a silo that has not said what it has is asked again, before it is compared with, too.
	listTime = 2 * time.Second
	// comingPause is the time between two looks at what a silo brings in pieces.
	comingPause = 200 * time.Millisecond
	// askedAtOnce is how many variables a question is about. Whoever writes on either side waits while an answer is put together
	// or taken in, so it is not more.
	askedAtOnce = 256
	// askedBytes and answerBytes are how much a question and its answer carry, but for a single variable.
	askedBytes, answerBytes = 256 << 10, 1 << 20
	// wants is how many variables that somebody waits for are asked for at once.
	wants = 64
)

// catchUp fetches the variables of which this silo has become a replica, and answers other silos that do so. It notes how far
// it has come in the keeperChanges of the placement.
type catchUp struct {
	cfg        *Config
	placing    *placingPointer
	table      *table
	queue      *queue
	position   *position
	bulk       *Client
	replicator *replicator
	placer     *placer
}

// run asks those that have not been heard, until ctx ends.
func (cu *catchUp) run(ctx context.Context) {
	type question struct {
		of   *arrival
		silo view.SiloID
		id   wire.ID // zero for all
	}
	var (
		mu      sync.Mutex
		asked   = map[question]bool{}
		answers sync.WaitGroup
	)
	defer answers.Wait()
	// once does what answers a question, unless that is being done.
	once := func(q question, answer func()) {
		mu.Lock()
		defer mu.Unlock()
		if asked[q] {
			return
		}
		asked[q] = true
		answers.Go(func() {
			answer()
			mu.Lock()
			defer mu.Unlock()
			delete(asked, q)
		})
	}
	for {
		var retry <-chan time.Time
		if len(cu.placing.Load().arrivals) > 0 {
			retry = time.After(arrivalPause)
		}
		select {
		case <-ctx.Done():
			return
		case id := <-cu.placer.wanted:
			once(question{id: id}, func() { cu.hearOf(ctx, id) })
		case <-cu.placer.arrived:
		case <-retry:
		}
		at := cu.placing.Load()
		for _, a := range at.arrivals {
			for _, silo := range a.missing(at.view, cu.cfg.Self) {
				once(question{of: a, silo: silo}, func() { cu.listen(ctx, a, silo) })
			}
		}
	}
}

// listen hears a silo of all variables, as far as it can tell now.
func (cu *catchUp) listen(ctx context.Context, a *arrival, silo view.SiloID) {
	pause, err := cu.hear(ctx, a, silo)
	if err != nil {
		cu.cfg.Logger.Debug("variable: asking a replica of before", "silo", string(silo), "error", err)
	}
	a.listened(silo)
	cu.placer.forgetHeard()
	backoff.Sleep(ctx, pause)
}

// listened notes that a silo was asked. One that has not said what it has is asked again, for a while as if it were the
// first time: it may not have the view yet.
func (a *arrival) listened(silo view.SiloID) {
	a.mu.Lock()
	known := a.heard[silo]
	listed := known != nil && known.listed
	a.mu.Unlock()
	if listed || time.Since(a.since) >= listTime {
		a.asked.Store(silo, nil)
	}
}

// hear asks a silo what it has, and fetches what it has more of the variables that this one became a replica of. It
// returns how long to wait before asking for what the silo has not sent.
func (cu *catchUp) hear(ctx context.Context, a *arrival, silo view.SiloID) (pause time.Duration, err error) {
	var lacks []lacking
	a.mu.Lock()
	known := a.heard[silo]
	if known != nil && known.listed {
		lacks = lackingOf(known.behind) // what is left of the first time
	}
	a.mu.Unlock()
	if known == nil || !known.listed {
		lacks, err = cu.compare(ctx, a, silo)
		if err == nil {
			err = cu.queue.durable(ctx) // what is equal may be on its way to the disk
		}
		if err != nil {
			return 0, err
		}
		behind := make(map[wire.ID]uint64, len(lacks)) // before the lock: those who want a variable wait for that
		for _, one := range lacks {
			behind[one.id] = one.hash
		}
		a.mu.Lock()
		if known = a.heard[silo]; known != nil {
			for id := range known.early {
				delete(behind, id)
			}
		}
		a.set(silo, &hearing{listed: true, behind: behind})
		a.mu.Unlock()
	}
	return cu.fetchAll(ctx, a, silo, lacks)
}

// lacking is a variable of which another silo has more, and its hash there.
type lacking struct {
	id   wire.ID
	hash uint64
}

// lackingOf lists what is behind, kind by kind.
func lackingOf(behind map[wire.ID]uint64) []lacking {
	all := make([]lacking, 0, len(behind))
	for id, hash := range behind {
		all = append(all, lacking{id, hash})
	}
	slices.SortFunc(all, func(a, b lacking) int { return strings.Compare(a.id.Kind(), b.id.Kind()) })
	return all
}

// runsOf cuts a list into runs of one kind, and shuffles them. Within a run keys keep their order, in which the store
// takes them with the least work.
func runsOf(lacks []lacking) (runs [][]lacking) {
	longest := max(askedAtOnce, len(lacks)/16)
	for len(lacks) > 0 {
		n := 1
		for n < min(len(lacks), longest) && lacks[n].id.Kind() == lacks[0].id.Kind() {
			n++
		}
		runs, lacks = append(runs, lacks[:n]), lacks[n:]
	}
	rand.Shuffle(len(runs), func(i, j int) { runs[i], runs[j] = runs[j], runs[i] })
	return runs
}

// set notes what was heard of a silo. The caller holds mu.
func (a *arrival) set(silo view.SiloID, h *hearing) {
	if a.heard == nil {
		a.heard = map[view.SiloID]*hearing{}
	}
	a.heard[silo] = h
}

// note notes that a silo was heard of some variables.
func (a *arrival) note(silo view.SiloID, ids []wire.ID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	h := a.heard[silo]
	if h == nil {
		h = &hearing{early: map[wire.ID]bool{}}
		a.set(silo, h)
	}
	for _, id := range ids {
		if h.listed {
			delete(h.behind, id)
		} else {
			h.early[id] = true
		}
	}
}

// compare returns the variables that this silo became a replica of and another silo has otherwise, kind by kind.
func (cu *catchUp) compare(ctx context.Context, a *arrival, silo view.SiloID) (behind []lacking, _ error) {
	applied := cu.position.upTo.Load() // before it was a replica, maybe
	for kind := range cu.cfg.Kinds {
		k := cu.cfg.Kinds[kind].Variable()
		if k == nil || k.Lattice == nil {
			continue
		}
		err := cu.bulk.pages(ctx, silo, request{op: opAll, kind: kind, before: a.from.Number, after: a.to.Number, applied: applied}, func(i item) {
			id := wire.NewID(kind, i.key)
			if !cu.table.has(id, i.hash) && isReplica(a.to, k, id, cu.cfg.Self) && !isReplica(a.from, k, id, cu.cfg.Self) {
				behind = doubling(behind, lacking{id, i.hash})
			}
		})
		if err != nil && !(answered(err) && errors.Is(err, wire.ErrNoSuchKind)) { // then it has none of them
			return nil, err
		}
	}
	return behind, nil
}

// fetchAll fetches what a silo that has said what it has is yet to be heard of.
func (cu *catchUp) fetchAll(ctx context.Context, a *arrival, silo view.SiloID, lacks []lacking) (pause time.Duration, err error) {
	before := func() error { return nil } // waits until the batch before is durable
	for _, all := range runsOf(lacks) {
		left := &batch{kind: all[0].id.Kind()}
		for len(all)+len(left.ids) > 0 {
			for len(all) > 0 && len(left.ids) < askedAtOnce {
				if one := all[0]; cu.table.has(one.id, one.hash) {
					left.heard = append(left.heard, one.id)
				} else {
					left.ids = append(left.ids, one.id)
				}
				all = all[1:]
			}
			if len(left.ids) > 0 {
				if err := cu.fetch(ctx, silo, left); err != nil {
					return 0, err
				}
			}
			pause = max(pause, left.pause)
			durable, err := cu.noteWhenDurable(ctx, a, silo, left.heard)
			if err == nil {
				err = before()
			}
			if err != nil {
				return 0, err
			}
			before, left.heard = durable, nil
		}
	}
	return pause, before()
}

// noteWhenDurable returns what waits until all that other replicas have brought by now is durable, and then notes that a
// silo was heard of some variables.
func (cu *catchUp) noteWhenDurable(ctx context.Context, a *arrival, silo view.SiloID, ids []wire.ID) (wait func() error, err error) {
	e := &entry{done: make(chan error, 1), bulk: true}
	if err := cu.queue.put(e, false); err != nil {
		return nil, err
	}
	return func() error {
		err := cu.queue.wait(ctx, e)
		if err == nil {
			a.note(silo, ids)
		}
		return err
	}, nil
}

// batch is variables of one kind that a silo is asked for.
type batch struct {
	kind  string
	ids   []wire.ID     // not answered yet
	heard []wire.ID     // what was missing of them is queued
	pause time.Duration // before the silo is asked again for the others, which it has not sent
}

// fetch asks a silo for what it has more of a batch's variables, and queues it. What one answer has no room for stays in
// the batch.
func (cu *catchUp) fetch(ctx context.Context, silo view.SiloID, b *batch) error {
	return cu.ask(ctx, silo, b, request{resumed: true})
}

// ask is fetch with a request that says what the silo is to have reached.
func (cu *catchUp) ask(ctx context.Context, silo view.SiloID, b *batch, r request) error {
	r.op, r.kind, r.items = opSinceMany, b.kind, make([]item, 0, len(b.ids))
	size := 0
	for _, id := range b.ids {
		i := item{key: id.Key()}
		if v := cu.table.look(id); v != nil {
			i.digest = v.Digest()
		}
		if size += i.size(); size > askedBytes && len(r.items) > 0 {
			break
		}
		r.items = append(r.items, i)
	}
	answer, err := cu.bulk.ask(ctx, silo, r.append(nil))
	if err != nil {
		return err
	}
	items := make([]item, 0, len(r.items))
	if err := answer.items.each(func(i item) { items = append(items, i) }); err != nil {
		return fmt.Errorf("silo %s: %w", silo, err)
	}
	if n := len(items); n == 0 || n > len(r.items) {
		return fmt.Errorf("silo %s: %w", silo, &wire.DecodeFailure{Err: fmt.Errorf("an answer about %d variables, of %d", n, len(r.items))})
	}
	b.heard = slices.Grow(b.heard, len(items))
	for n, i := range items {
		id := b.ids[n]
		if i.coming {
			b.pause = max(b.pause, comingPause)
			continue
		}
		if err := cu.keep(silo, id, i.delta); err != nil {
			return err
		}
		b.heard = append(b.heard, id)
	}
	b.ids = b.ids[len(items):]
	return nil
}

// keep queues what another silo has more of a variable.
func (cu *catchUp) keep(from view.SiloID, id wire.ID, delta []byte) error {
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	e, err := fetched(k.Lattice, delta)
	if e == nil {
		return err
	}
	e.variable = cu.table.make(id, k.Lattice)
	e.repaired = isReplica(cu.placing.Load().view, k, id, from) // then it tells the others itself
	return cu.queue.put(e, true)
}

// hearOf hears those that were replicas of a variable before of that one alone, because somebody waits for it.
func (cu *catchUp) hearOf(ctx context.Context, id wire.ID) {
	at := cu.placing.Load()
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return
	}
	applied := cu.position.upTo.Load()
	var all sync.WaitGroup
	for _, a := range at.arrivals {
		if isReplica(a.from, k, id, cu.cfg.Self) {
			continue
		}
		for _, m := range a.from.Replicas(id, k.Replicas) {
			if now, _ := memberOf(at.view, m.ID); a.hears(m.ID, id) || !now.Alive() {
				continue
			}
			all.Go(func() {
				b := &batch{kind: id.Kind(), ids: []wire.ID{id}}
				err := cu.ask(ctx, m.ID, b, request{before: a.from.Number, after: a.to.Number, applied: applied})
				if err == nil && len(b.heard) > 0 {
					var durable func() error
					if durable, err = cu.noteWhenDurable(ctx, a, m.ID, b.heard); err == nil {
						err = durable()
					}
				}
				if err != nil {
					cu.cfg.Logger.Debug("variable: asking a replica of before", "variable", id.String(), "silo", string(m.ID), "error", err)
				}
			})
		}
	}
	all.Wait()
}

// reached says why this silo cannot be heard yet by one that became a replica; nil if it can.
func (cu *catchUp) reached(ctx context.Context, r request, counts func(*placing) bool) error {
	if at := cu.placing.Load(); at.view == nil || at.view.Number < r.after || !counts(at) {
		return fmt.Errorf("silo %s has not reached version %d of the membership yet: %w", cu.cfg.Self, r.after, wire.ErrNotExecuted)
	}
	if !cu.position.await(ctx, r.applied) { // the other has left out what blocks did up to there
		return fmt.Errorf("silo %s has not applied the ledger up to %d yet: %w", cu.cfg.Self, r.applied, wire.ErrNotExecuted)
	}
	return cu.queue.durable(ctx) // what was taken before that view
}

// serveAll answers who became a replica with what is here of a kind, whether it is kept here now or not.
func (cu *catchUp) serveAll(ctx context.Context, r request) (reply, error) {
	if !r.resumed {
		err := cu.reached(ctx, r, func(at *placing) bool {
			return !slices.ContainsFunc(at.arrivals, func(a *arrival) bool { return a.from.Number < r.before })
		})
		if err != nil {
			return reply{}, err
		}
	}
	return hashesOf.page(cu.table, r, cu.cfg.Limit), nil
}

// serveSinceMany answers with what this silo has more of variables than digests say, as far as a message takes it. One that
// asks before it was told what is here says what this silo is to have reached.
func (cu *catchUp) serveSinceMany(ctx context.Context, from view.SiloID, k *wire.VariableKind, r request) (reply, error) {
	if !r.resumed {
		err := cu.reached(ctx, r, func(at *placing) bool {
			return !slices.ContainsFunc(r.items, func(i item) bool { return !at.counts(k, wire.NewID(r.kind, i.key), r.before) })
		})
		if err != nil {
			return reply{}, err
		}
	}
	var answer reply
	size := 0
	for _, asked := range r.items {
		one, err := cu.replicator.since(from, wire.NewID(r.kind, asked.key), asked.digest)
		i := item{key: asked.key, delta: one.body}
		if i.coming = err != nil && notExecuted(err); err != nil && !i.coming {
			return reply{}, err
		}
		if size += i.size(); size > min(answerBytes, cu.cfg.RepairLimit-slack) && len(answer.items) > 0 {
			break
		}
		answer.items = answer.items.with(i)
	}
	return answer, nil
}
