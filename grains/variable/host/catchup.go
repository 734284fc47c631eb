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
	"github.com/martinelli-go/martinelli/cluster/machine"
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

// catchUp asks those that have not been heard, until ctx ends.
func (h *Host) catchUp(ctx context.Context) {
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
		if len(h.placing.Load().arrivals) > 0 {
			retry = time.After(arrivalPause)
		}
		select {
		case <-ctx.Done():
			return
		case id := <-h.wanted:
			once(question{id: id}, func() { h.hearOf(ctx, id) })
		case <-h.arrived:
		case <-retry:
		}
		at := h.placing.Load()
		for _, a := range at.arrivals {
			for _, silo := range a.missing(at.view, h.cfg.Self) {
				once(question{of: a, silo: silo}, func() { h.listen(ctx, a, silo) })
			}
		}
	}
}

// listen hears a silo of all variables, as far as it can tell now.
func (h *Host) listen(ctx context.Context, a *arrival, silo view.SiloID) {
	pause, err := h.hear(ctx, a, silo)
	if err != nil {
		h.logger.Debug("variable: asking a replica of before", "silo", string(silo), "error", err)
	}
	a.listened(silo)
	h.forgetHeard()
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

// fetching says whether what another silo has is about to come, because this silo listens to it for the first time. If
// that fails, comparisons bring it as well as they can.
func (h *Host) fetching(node machine.NodeID) bool {
	p, at := h.peers[node], h.placing.Load()
	return p != nil && slices.ContainsFunc(at.arrivals, func(a *arrival) bool {
		_, asked := a.asked.Load(p.silo)
		return !asked && slices.Contains(a.missing(at.view, h.cfg.Self), p.silo)
	})
}

// forgetHeard forgets the arrivals of which all was heard.
func (h *Host) forgetHeard() {
	h.mu.Lock()
	defer h.mu.Unlock()
	next := *h.placing.Load()
	heard := func(a *arrival) bool { return len(a.missing(next.view, h.cfg.Self)) == 0 }
	if slices.ContainsFunc(next.arrivals, heard) {
		next.arrivals = slices.DeleteFunc(slices.Clone(next.arrivals), heard)
		h.settle(&next)
	}
}

// hear asks a silo what it has, and fetches what it has more of the variables that this one became a replica of. It
// returns how long to wait before asking for what the silo has not sent.
func (h *Host) hear(ctx context.Context, a *arrival, silo view.SiloID) (pause time.Duration, err error) {
	var lacks []lacking
	a.mu.Lock()
	known := a.heard[silo]
	if known != nil && known.listed {
		lacks = lackingOf(known.behind) // what is left of the first time
	}
	a.mu.Unlock()
	if known == nil || !known.listed {
		lacks, err = h.compare(ctx, a, silo)
		if err == nil {
			err = h.Durable(ctx) // what is equal may be on its way to the disk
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
	return h.fetchAll(ctx, a, silo, lacks)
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
func (h *Host) compare(ctx context.Context, a *arrival, silo view.SiloID) (behind []lacking, _ error) {
	applied := h.position.upTo.Load() // before it was a replica, maybe
	for kind := range h.cfg.Kinds {
		k := h.cfg.Kinds[kind].Variable()
		if k == nil || k.Lattice == nil {
			continue
		}
		err := h.bulk.pages(ctx, silo, request{op: opAll, kind: kind, before: a.from.Number, after: a.to.Number, applied: applied}, func(i item) {
			id := wire.NewID(kind, i.key)
			if !h.has(id, i.hash) && isReplica(a.to, k, id, h.cfg.Self) && !isReplica(a.from, k, id, h.cfg.Self) {
				behind = doubling(behind, lacking{id, i.hash})
			}
		})
		if err != nil && !(answered(err) && errors.Is(err, wire.ErrNoSuchKind)) { // then it has none of them
			return nil, err
		}
	}
	return behind, nil
}

// has says whether a variable is here in the state of that hash.
func (h *Host) has(id wire.ID, hash uint64) bool {
	return h.table.hash(id) == hash
}

// fetchAll fetches what a silo that has said what it has is yet to be heard of.
func (h *Host) fetchAll(ctx context.Context, a *arrival, silo view.SiloID, lacks []lacking) (pause time.Duration, err error) {
	before := func() error { return nil } // waits until the batch before is durable
	for _, all := range runsOf(lacks) {
		left := &batch{kind: all[0].id.Kind()}
		for len(all)+len(left.ids) > 0 {
			for len(all) > 0 && len(left.ids) < askedAtOnce {
				if one := all[0]; h.has(one.id, one.hash) {
					left.heard = append(left.heard, one.id)
				} else {
					left.ids = append(left.ids, one.id)
				}
				all = all[1:]
			}
			if len(left.ids) > 0 {
				if err := h.fetch(ctx, silo, left); err != nil {
					return 0, err
				}
			}
			pause = max(pause, left.pause)
			durable, err := h.noteWhenDurable(ctx, a, silo, left.heard)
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
func (h *Host) noteWhenDurable(ctx context.Context, a *arrival, silo view.SiloID, ids []wire.ID) (wait func() error, err error) {
	e := &entry{done: make(chan error, 1), bulk: true}
	if err := h.queue.put(e, false); err != nil {
		return nil, err
	}
	return func() error {
		err := h.wait(ctx, e)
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
func (h *Host) fetch(ctx context.Context, silo view.SiloID, b *batch) error {
	return h.ask(ctx, silo, b, request{resumed: true})
}

// ask is fetch with a request that says what the silo is to have reached.
func (h *Host) ask(ctx context.Context, silo view.SiloID, b *batch, r request) error {
	r.op, r.kind, r.items = opSinceMany, b.kind, make([]item, 0, len(b.ids))
	size := 0
	for _, id := range b.ids {
		i := item{key: id.Key()}
		if v := h.table.look(id); v != nil {
			i.digest = v.Digest()
		}
		if size += i.size(); size > askedBytes && len(r.items) > 0 {
			break
		}
		r.items = append(r.items, i)
	}
	answer, err := h.bulk.ask(ctx, silo, r.append(nil))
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
		if err := h.keep(silo, id, i.delta); err != nil {
			return err
		}
		b.heard = append(b.heard, id)
	}
	b.ids = b.ids[len(items):]
	return nil
}

// keep queues what another silo has more of a variable.
func (h *Host) keep(from view.SiloID, id wire.ID, delta []byte) error {
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	e, err := fetched(k.Lattice, delta)
	if e == nil {
		return err
	}
	e.variable = h.table.make(id, k.Lattice)
	e.repaired = isReplica(h.placing.Load().view, k, id, from) // then it tells the others itself
	return h.queue.put(e, true)
}

// hearOf hears those that were replicas of a variable before of that one alone, because somebody waits for it.
func (h *Host) hearOf(ctx context.Context, id wire.ID) {
	at := h.placing.Load()
	k, err := kindOf(h.cfg.Kinds, id.Kind())
	if err != nil {
		return
	}
	applied := h.position.upTo.Load()
	var all sync.WaitGroup
	for _, a := range at.arrivals {
		if isReplica(a.from, k, id, h.cfg.Self) {
			continue
		}
		for _, m := range a.from.Replicas(id, k.Replicas) {
			if now, _ := memberOf(at.view, m.ID); a.hears(m.ID, id) || !now.Alive() {
				continue
			}
			all.Go(func() {
				b := &batch{kind: id.Kind(), ids: []wire.ID{id}}
				err := h.ask(ctx, m.ID, b, request{before: a.from.Number, after: a.to.Number, applied: applied})
				if err == nil && len(b.heard) > 0 {
					var durable func() error
					if durable, err = h.noteWhenDurable(ctx, a, m.ID, b.heard); err == nil {
						err = durable()
					}
				}
				if err != nil {
					h.logger.Debug("variable: asking a replica of before", "variable", id.String(), "silo", string(m.ID), "error", err)
				}
			})
		}
	}
	all.Wait()
}

// reached says why this silo cannot be heard yet by one that became a replica; nil if it can.
func (h *Host) reached(ctx context.Context, r request, counts func(*placing) bool) error {
	if at := h.placing.Load(); at.view == nil || at.view.Number < r.after || !counts(at) {
		return fmt.Errorf("silo %s has not reached version %d of the membership yet: %w", h.cfg.Self, r.after, wire.ErrNotExecuted)
	}
	if !h.position.await(ctx, r.applied) { // the other has left out what blocks did up to there
		return fmt.Errorf("silo %s has not applied the ledger up to %d yet: %w", h.cfg.Self, r.applied, wire.ErrNotExecuted)
	}
	return h.Durable(ctx) // what was taken before that view
}

// all answers who became a replica with what is here of a kind, whether it is kept here now or not.
func (h *Host) all(ctx context.Context, r request) (reply, error) {
	if !r.resumed {
		err := h.reached(ctx, r, func(at *placing) bool {
			return !slices.ContainsFunc(at.arrivals, func(a *arrival) bool { return a.from.Number < r.before })
		})
		if err != nil {
			return reply{}, err
		}
	}
	return h.page(r, hashesOf), nil
}

// sinceMany answers with what this silo has more of variables than digests say, as far as a message takes it. One that
// asks before it was told what is here says what this silo is to have reached.
func (h *Host) sinceMany(ctx context.Context, from view.SiloID, k *wire.VariableKind, r request) (reply, error) {
	if !r.resumed {
		err := h.reached(ctx, r, func(at *placing) bool {
			return !slices.ContainsFunc(r.items, func(i item) bool { return !at.counts(k, wire.NewID(r.kind, i.key), r.before) })
		})
		if err != nil {
			return reply{}, err
		}
	}
	var answer reply
	size := 0
	for _, asked := range r.items {
		one, err := h.since(from, wire.NewID(r.kind, asked.key), asked.digest)
		i := item{key: asked.key, delta: one.body}
		if i.coming = err != nil && notExecuted(err); err != nil && !i.coming {
			return reply{}, err
		}
		if size += i.size(); size > min(answerBytes, h.cfg.RepairLimit-slack) && len(answer.items) > 0 {
			break
		}
		answer.items = answer.items.with(i)
	}
	return answer, nil
}

// since answers with what this silo has more of a variable than a digest says. What is too large for that is brought
// in pieces, also to silos whose build knows nothing of it: they ask again until it is there.
func (h *Host) since(from view.SiloID, id wire.ID, digest []byte) (reply, error) {
	v := h.table.look(id)
	if v == nil {
		return reply{}, nil
	}
	h.mu.Lock()
	p := h.peers[nodeOf(from)]
	coming := p != nil && p.awaits(v)
	h.mu.Unlock()
	if !coming {
		delta, err := v.Since(digest)
		if err != nil {
			return reply{}, fmt.Errorf("variable %v: %w", id, err)
		}
		if p == nil || len(delta) <= h.whole() {
			return bounded(id, delta, h.cfg.RepairLimit)
		}
		h.mu.Lock()
		h.bring(p, v)
		h.mu.Unlock()
	}
	return reply{}, fmt.Errorf("variable %v: it is too large for a message and on its way in pieces: %w", id, wire.ErrNotExecuted)
}
