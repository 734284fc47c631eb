package host

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/machine/faults"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A new replica catches up with the silos that kept variables before it, and refuses each variable until then (newcomer.go).
// A keeperChange has the view before the change (from), the view after it (to), and a fetchState for each earlier keeper.
// With each of those that is up (keeperChange.missing), a goroutine does this:
//
//  1. compare has the silo list its hashes (shared.go). The variables that are new here and differ go into
//     fetchState.behind, and listed is set.
//  2. fetchAll sends their digests, many in one request (opSinceMany), and queues the deltas that come back.
//  3. Once those are durable, noteFetched takes the variables out of behind. Only then do they count as fetched.
//
// A variable that a caller waits for is fetched at once (fetchOne). Before step 1 has ended, fetchState.early notes that. A
// state that several silos have comes from one of them: each is asked in another order, and not for variables that have
// become equal meanwhile.
//
// The first request names the two views (before, after) and the asker's position in the ledger (applied). The other silo
// answers only when it has come that far (reached). So its answer has every write that it has taken under the old view.

const (
	// catchUpPause is the time between two rounds of asking those that have not answered.
	catchUpPause = 50 * time.Millisecond
	// listTime is how long a silo that has not listed its hashes is asked again, before the machine compares with it too.
	listTime = 2 * time.Second
	// comingPause is the time between two looks at what a silo brings in pieces.
	comingPause = 200 * time.Millisecond
	// askedAtOnce is how many variables one request is about. It is small because writers on both silos wait while the reply
	// is made and taken in.
	askedAtOnce = 256
	// askedBytes and answerBytes bound a request and its reply, unless a single variable is larger.
	askedBytes, answerBytes = 256 << 10, 1 << 20
	// maxWanted is how many variables that somebody waits for are asked for at once.
	maxWanted = 64
)

// catchUp fetches the variables of which this silo has become a replica, and answers other silos that do so. It notes how far
// it has come in the keeperChanges of the placement.
type catchUp struct {
	cfg        *Config
	placement  *placementPointer
	table      *table
	queue      *queue
	position   *position
	bulk       *Client
	replicator *replicator
	placer     *placer
}

// run asks the silos from which something is left to fetch, until ctx ends.
func (cu *catchUp) run(ctx context.Context) {
	type question struct {
		of   *keeperChange
		silo view.SiloID
		id   wire.ID // zero for all
	}
	var (
		mu      sync.Mutex
		asked   = map[question]bool{}
		answers sync.WaitGroup
	)
	defer answers.Wait()
	// once runs answer on a new goroutine, unless one is at work on the same question.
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
		if len(cu.placement.Load().keeperChanges) > 0 {
			retry = time.After(catchUpPause)
		}
		select {
		case <-ctx.Done():
			return
		case id := <-cu.placer.wanted:
			once(question{id: id}, func() { cu.fetchOne(ctx, id) })
		case <-cu.placer.keepersChanged:
		case <-retry:
		}
		at := cu.placement.Load()
		for _, kc := range at.keeperChanges {
			for _, silo := range kc.missing(at.view, cu.cfg.Self) {
				once(question{of: kc, silo: silo}, func() { cu.catchUpWith(ctx, kc, silo) })
			}
		}
	}
}

// catchUpWith fetches from a silo all that it can send now.
func (cu *catchUp) catchUpWith(ctx context.Context, kc *keeperChange, silo view.SiloID) {
	pause, err := cu.fetchFrom(ctx, kc, silo)
	if err != nil {
		cu.cfg.Logger.Debug("variable: fetching from an earlier replica", "silo", string(silo), "error", err)
		kc.noteLag(silo, err)
	}
	kc.noteAsked(silo)
	cu.placer.dropCaughtUp()
	backoff.Sleep(ctx, pause)
}

// noteAsked notes that a silo was asked, so that the machine may compare with it too: see replicator.fetching. If the silo
// has not listed its hashes, that counts only after listTime, because it may not have the view yet.
func (kc *keeperChange) noteAsked(silo view.SiloID) {
	kc.mu.Lock()
	known := kc.states[silo]
	listed := known != nil && known.listed
	kc.mu.Unlock()
	if listed || time.Since(kc.since) >= listTime {
		kc.asked.Store(silo, nil)
	}
}

// fetchFrom has a silo list its hashes, unless it has done so. It then fetches the variables that are new here and differ. It
// returns how long to wait before asking for what the silo has not sent.
func (cu *catchUp) fetchFrom(ctx context.Context, kc *keeperChange, silo view.SiloID) (pause time.Duration, err error) {
	var lacks []staleVariable
	kc.mu.Lock()
	known := kc.states[silo]
	if known != nil && known.listed {
		lacks = staleVariablesOf(known.behind) // what is left of the first time
	}
	kc.mu.Unlock()
	if known == nil || !known.listed {
		lacks, err = cu.compare(ctx, kc, silo)
		if err == nil {
			err = cu.queue.durable(ctx) // what is equal may be on its way to the disk
		}
		if err != nil {
			return 0, err
		}
		faults.Pause("variables/catch-up-listed")
		behind := make(map[wire.ID]uint64, len(lacks)) // filled before kc.mu is taken, because reads and writes wait for that lock
		for _, one := range lacks {
			behind[one.id] = one.hash
		}
		kc.mu.Lock()
		if known = kc.states[silo]; known != nil {
			for id := range known.early {
				faults.Probe("variables/catch-up-fetched-before-listing")
				delete(behind, id)
			}
		}
		kc.set(silo, &fetchState{listed: true, behind: behind})
		kc.mu.Unlock()
	}
	return cu.fetchAll(ctx, kc, silo, lacks)
}

// staleVariable is a variable of which another silo has more, and its hash there.
type staleVariable struct {
	id   wire.ID
	hash uint64
}

// staleVariablesOf returns the variables of a fetchState.behind, sorted by kind.
func staleVariablesOf(behind map[wire.ID]uint64) []staleVariable {
	all := make([]staleVariable, 0, len(behind))
	for id, hash := range behind {
		all = append(all, staleVariable{id, hash})
	}
	slices.SortFunc(all, func(a, b staleVariable) int { return strings.Compare(a.id.Kind(), b.id.Kind()) })
	return all
}

// chunksOf cuts a list into chunks of one kind, and shuffles them. Within a chunk the keys keep their order, in which the
// store takes them with the least work.
func chunksOf(lacks []staleVariable) (chunks [][]staleVariable) {
	longest := max(askedAtOnce, len(lacks)/16)
	for len(lacks) > 0 {
		n := 1
		for n < min(len(lacks), longest) && lacks[n].id.Kind() == lacks[0].id.Kind() {
			n++
		}
		chunks, lacks = append(chunks, lacks[:n]), lacks[n:]
	}
	rand.Shuffle(len(chunks), func(i, j int) { chunks[i], chunks[j] = chunks[j], chunks[i] })
	return chunks
}

// set replaces the fetchState of a silo. The caller holds mu.
func (kc *keeperChange) set(silo view.SiloID, h *fetchState) {
	if kc.states == nil {
		kc.states = map[view.SiloID]*fetchState{}
	}
	kc.states[silo] = h
}

// noteFetched notes that what a silo has of some variables is durable here.
func (kc *keeperChange) noteFetched(silo view.SiloID, ids []wire.ID) {
	kc.mu.Lock()
	defer kc.mu.Unlock()
	h := kc.states[silo]
	if h == nil {
		h = &fetchState{early: map[wire.ID]bool{}}
		kc.set(silo, h)
	}
	delete(kc.awaited, silo)
	for _, id := range ids {
		if h.listed {
			delete(h.behind, id)
		} else {
			h.early[id] = true
		}
	}
}

// compare returns the variables that are new here and have another hash at a silo, kind by kind.
func (cu *catchUp) compare(ctx context.Context, kc *keeperChange, silo view.SiloID) (behind []staleVariable, _ error) {
	err := cu.listHashes(ctx, kc, silo, func(k *wire.VariableKind, id wire.ID, hash uint64) {
		if !cu.table.has(id, hash) && kc.gains(k, id, cu.cfg.Self) {
			behind = appendDoubling(behind, staleVariable{id, hash})
		}
	})
	return behind, err
}

// fetchAll fetches variables from a silo. It asks for the next batch while the last one goes to the disk.
func (cu *catchUp) fetchAll(ctx context.Context, kc *keeperChange, silo view.SiloID, lacks []staleVariable) (pause time.Duration, err error) {
	before := func() error { return nil } // waits until the batch before is durable
	for _, all := range chunksOf(lacks) {
		left := &fetchBatch{kind: all[0].id.Kind()}
		for len(all)+len(left.ids) > 0 {
			for len(all) > 0 && len(left.ids) < askedAtOnce {
				if one := all[0]; cu.table.has(one.id, one.hash) {
					left.fetched = append(left.fetched, one.id)
				} else {
					left.ids = append(left.ids, one.id)
				}
				all = all[1:]
			}
			if len(left.ids) > 0 {
				faults.Pause("variables/catch-up-fetches-batch")
				if err := cu.fetch(ctx, silo, left); err != nil {
					return 0, err
				}
			}
			pause = max(pause, left.pause)
			durable, err := cu.noteWhenDurable(ctx, kc, silo, left.fetched)
			if err == nil {
				err = before()
			}
			if err != nil {
				return 0, err
			}
			before, left.fetched = durable, nil
		}
	}
	return pause, before()
}

// noteWhenDurable returns a function that waits until all that other replicas have sent by now is durable, and then calls
// noteFetched.
func (cu *catchUp) noteWhenDurable(ctx context.Context, kc *keeperChange, silo view.SiloID, ids []wire.ID) (wait func() error, err error) {
	e, err := cu.queue.afterJoined()
	if err != nil {
		return nil, err
	}
	return func() error {
		err := cu.queue.wait(ctx, e)
		if err == nil {
			kc.noteFetched(silo, ids)
		}
		return err
	}, nil
}

// fetchBatch is variables of one kind that a silo is asked for.
type fetchBatch struct {
	kind    string
	ids     []wire.ID     // not answered yet
	fetched []wire.ID     // what was missing of them is queued
	pause   time.Duration // before the silo is asked again for the others, which it has not sent

	consecutiveFrom uint64 // of the silo's placement, as of its last answer
}

// fetch asks a silo for what it has more of a batch's variables, and queues it. What one answer has no room for stays in
// the batch.
func (cu *catchUp) fetch(ctx context.Context, silo view.SiloID, b *fetchBatch) error {
	// resumed spares the silo the checks of reached, which it has passed for opAll.
	return cu.ask(ctx, silo, b, request{resumed: true})
}

// ask is fetch with a request that may name the view and the position of the ledger that the silo must have reached.
func (cu *catchUp) ask(ctx context.Context, silo view.SiloID, b *fetchBatch, r request) error {
	r.op, r.kind, r.items = opSinceMany, b.kind, make([]item, 0, len(b.ids))
	size := 0
	for _, id := range b.ids {
		i := item{key: id.Key()}
		if v := cu.table.peek(id); v != nil {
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
	b.consecutiveFrom = answer.view

	items := make([]item, 0, len(r.items))
	if err := answer.items.each(func(i item) { items = append(items, i) }); err != nil {
		return fmt.Errorf("silo %s: %w", silo, err)
	}
	if n := len(items); n == 0 || n > len(r.items) {
		return fmt.Errorf("silo %s: %w", silo, &wire.DecodeFailure{Err: fmt.Errorf("an answer about %d variables, of %d", n, len(r.items))})
	}
	b.fetched = slices.Grow(b.fetched, len(items))
	for n, i := range items {
		id := b.ids[n]
		// The delta is too large, and the silo sends it in pieces. The variable stays behind, and is asked for again.
		if i.coming {
			faults.Probe("variables/catch-up-in-pieces")
			b.pause = max(b.pause, comingPause)
			continue
		}
		if err := cu.keep(silo, id, i.delta); err != nil {
			return err
		}
		b.fetched = append(b.fetched, id)
	}
	b.ids = b.ids[len(items):]
	return nil
}

// keep queues a delta that was fetched from another silo.
func (cu *catchUp) keep(from view.SiloID, id wire.ID, delta []byte) error {
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return err
	}
	e, err := fetchedEntry(k.Lattice, delta)
	if e == nil {
		return err
	}
	e.variable = cu.table.make(id, k.Lattice)
	e.noRelay = isReplica(cu.placement.Load().view, k, id, from) // then it tells the others itself
	return cu.queue.put(e, true)
}

// fetchOne fetches one variable from its earlier replicas, or else from all keepers, because a caller waits for it.
func (cu *catchUp) fetchOne(ctx context.Context, id wire.ID) {
	at := cu.placement.Load()
	k, err := kindOf(cu.cfg.Kinds, id.Kind())
	if err != nil {
		return
	}
	applied := cu.position.upTo.Load()
	var all sync.WaitGroup
	for _, kc := range at.keeperChanges {
		if !kc.gains(k, id, cu.cfg.Self) {
			continue
		}

		r := request{before: kc.from.Number, after: kc.to.Number, applied: applied}
		sources, _, orphaned := kc.sources(at, kc.from.Replicas(id, k.Replicas), id)
		if orphaned && time.Since(kc.since) >= askKeepersTime {
			r = request{resumed: true} // a keeper has what was handed to it, even if it lags
		}

		for _, silo := range sources {
			all.Go(func() {
				faults.Pause("variables/catch-up-for-a-caller")
				b := &fetchBatch{kind: id.Kind(), ids: []wire.ID{id}}
				err := cu.ask(ctx, silo, b, r)
				if err == nil && len(b.fetched) > 0 {
					kc.noteSkippedViews(silo, b.consecutiveFrom)

					var durable func() error
					if durable, err = cu.noteWhenDurable(ctx, kc, silo, b.fetched); err == nil {
						err = durable()
					}
				}
				if err != nil {
					cu.cfg.Logger.Debug("variable: fetching from an earlier replica", "variable", id.String(), "silo", string(silo), "error", err)
					kc.noteLag(silo, err)

					// A silo that is behind may ask this one in turn. Without a pause, each would wake the other at once.
					backoff.Sleep(ctx, firstRetryPause)
				}
			})
		}
	}
	all.Wait()
}

// reached says why this silo cannot answer a new replica yet; nil if it can. caughtUp says whether this silo has itself caught
// up with what came before the asker's change. The refusal of a silo that lags is an errOtherEpoch or an errStaleReplica.
func (cu *catchUp) reached(ctx context.Context, r request, caughtUp func(*placement) bool) error {
	if at := cu.placement.Load(); at.view == nil || at.view.Number < r.after || !caughtUp(at) {
		faults.Probe("variables/earlier-replica-lacks-view")
		return fmt.Errorf("silo %s has not reached version %d of the membership yet: %w", cu.cfg.Self, r.after, errOtherEpoch)
	}
	if !cu.position.await(ctx, r.applied) { // the asker has left out the ledger's deltas up to there
		faults.Probe("variables/earlier-replica-lacks-commits")
		return fmt.Errorf("silo %s has not applied the ledger up to %d yet: %w", cu.cfg.Self, r.applied, errStaleReplica)
	}
	return cu.queue.durable(ctx) // the writes that this silo has accepted before that view
}

// serveAll answers opAll with a page of the hashes of a kind, also of variables that this silo no longer keeps.
func (cu *catchUp) serveAll(ctx context.Context, r request) (reply, error) {
	if !r.resumed {
		err := cu.reached(ctx, r, func(at *placement) bool { return at.caughtUpBefore(r.before) })
		if err != nil {
			return reply{}, err
		}
	}
	return hashesOf.page(cu.table, r, cu.cfg.Limit), nil
}

// serveSinceMany answers opSinceMany with what each digest lacks, for as many variables as fit a message. A request without
// resumed comes from fetchOne, with no opAll before it, so this silo first checks that it has come far enough.
func (cu *catchUp) serveSinceMany(ctx context.Context, from view.SiloID, k *wire.VariableKind, r request) (reply, error) {
	if !r.resumed {
		err := cu.reached(ctx, r, func(at *placement) bool {
			caughtUp := true
			for _, i := range r.items {
				if id := wire.NewID(r.kind, i.key); !at.caughtUp(k, id, r.before) {
					cu.placer.want(id) // a caller of the other silo waits for it
					caughtUp = false
				}
			}
			return caughtUp
		})
		if err != nil {
			return reply{}, err
		}
	}
	answer := reply{view: cu.placement.Load().consecutiveFrom}
	size := 0
	for _, asked := range r.items {
		one, err := cu.replicator.since(from, wire.NewID(r.kind, asked.key), asked.digest)
		i := item{key: asked.key, delta: one.body}
		// since returns a wire.ErrNotExecuted while it sends the variable in pieces.
		if i.coming = err != nil && notExecuted(err); err != nil && !i.coming {
			return reply{}, err
		}
		if size += i.size(); size > min(answerBytes, cu.cfg.RepairLimit-overhead) && len(answer.items) > 0 {
			break
		}
		answer.items = answer.items.with(i)
	}
	return answer, nil
}
