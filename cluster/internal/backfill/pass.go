package backfill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has one pass of a job over a share of slots. The pass lists the records that need work, converts them in
// batches, slot by slot, and rests after each batch. About once a second it adds the finished slots to the job's progress.
// If there are too many keys for memory, it divides the slots into portions, and lists again for each.

const (
	// A pass holds the keys of portionSize records at a time, or of a mostPortions-th of all. Each portion costs a list of all.
	portionSize, mostPortions = 1 << 17, 16
	// recordEvery is how often a pass tells the ledger what it has done.
	recordEvery = time.Second
	// longestRest bounds the pause after a batch.
	longestRest = 100 * time.Millisecond
	// failureText bounds the key and the error of a failure, in bytes.
	failureText = 512
)

// source is where the records of a job are.
type source interface {
	// shares returns the slots that this silo sees to now.
	shares() []share
	// prepare makes sure that a list of a share has all that anybody has stored, or still could.
	prepare(ctx context.Context, of share) error
	// list calls each with the records of a share that may need work. Some may come twice.
	list(ctx context.Context, of share, each func(slot int, e state.Entry)) error
	// isCheap says that a list is read from a ledger, and has only records that need work.
	isCheap() bool
	// batch is how many records do takes.
	batch() int
	// do does the work of some records, and says what became of each.
	do(ctx context.Context, of share, records []state.Entry) []outcome
}

// share is slots whose records are listed together.
type share struct {
	ledger int // of transactional state
	slots  view.SlotSet
	tokens map[int]uint64 // of durable state, by slot
}

type outcome struct {
	changed bool
	err     error
}

// pass goes through the records of a share once.
type pass struct {
	*job
	plan  plan
	share share
	// keep changes the record of the job.
	keep func(context.Context, Goal, func(progress) progress) error

	unrecorded unrecorded
	recorded   time.Time
}

// portion is the records of some slots.
type portion map[int][]state.Entry

// run lists the share once, to count the records of each slot. If their keys fit into one portion, it keeps them from that
// list. Otherwise it lists again for each portion.
func (p *pass) run(ctx context.Context) error {
	p.unrecorded = unrecorded{slots: map[int]int{}}
	p.recorded = time.Now()
	bounded, cancel := context.WithTimeout(ctx, stepTime)
	defer cancel()

	if err := p.plan.source.prepare(bounded, p.share); err != nil {
		return err
	}

	var counts [view.Slots]int
	all := portion{}
	total := 0
	err := p.plan.source.list(ctx, p.share, func(slot int, e state.Entry) {
		counts[slot]++
		total++
		if total > portionSize {
			all = nil
		} else {
			all[slot] = append(all[slot], e)
		}
	})
	if err != nil {
		return fmt.Errorf("listing the stored values: %w", err)
	}

	for _, slots := range divide(p.share.slots, &counts, max(portionSize, total/mostPortions)) {
		if total > portionSize {
			part := p.share
			part.slots = slots
			all = portion{}
			if err := p.plan.source.list(ctx, part, func(slot int, e state.Entry) { all[slot] = append(all[slot], e) }); err != nil {
				return fmt.Errorf("listing the stored values: %w", err)
			}
		}

		if err := p.doPortion(ctx, slots, all); err != nil {
			return err
		}
	}

	return p.recordProgress(ctx)
}

// divide divides slots into sets with at most that many records, or with one slot that has any.
func divide(slots view.SlotSet, counts *[view.Slots]int, most int) (sets []view.SlotSet) {
	for from := 0; from < view.Slots; {
		to, records := from, 0
		for ; to < view.Slots && (records == 0 || records+counts[to] <= most); to++ {
			records += counts[to]
		}

		sets = append(sets, view.SlotsWhere(func(slot int) bool { return slot >= from && slot < to && slots.Has(slot) }))
		from = to
	}

	return sets
}

// tally is what has become of the records of a slot so far.
type tally struct {
	slot, left, failed int
	failures           []failure
	lost               bool // another silo has it now
}

// doPortion does the work of a portion, in the order of its slots.
func (p *pass) doPortion(ctx context.Context, slots view.SlotSet, all portion) error {
	var batch []state.Entry
	var of []*tally // of each record in batch
	for slot := range view.Slots {
		if !slots.Has(slot) {
			continue
		}

		records := all[slot]
		slices.SortFunc(records, func(a, b state.Entry) int {
			return cmp.Or(strings.Compare(a.Grain.Key(), b.Grain.Key()), cmp.Compare(a.Field, b.Field))
		})
		records = slices.Compact(records)
		if len(records) == 0 {
			p.unrecorded.slots[slot] = 0
		}

		t := &tally{slot: slot, left: len(records)}
		for _, e := range records {
			batch = append(batch, e)
			of = append(of, t)
			if len(batch) < p.plan.source.batch() {
				continue
			}
			if err := p.do(ctx, batch, of); err != nil {
				return err
			}

			batch = batch[:0]
			of = of[:0]
		}

		delete(all, slot)
	}

	return p.do(ctx, batch, of)
}

// do does the work of a batch. Then it leaves the silo to its calls for as long as that took.
func (p *pass) do(ctx context.Context, batch []state.Entry, of []*tally) error {
	if len(batch) == 0 {
		return nil
	}

	began := time.Now()
	outcomes := p.plan.source.do(ctx, p.share, batch)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	for i, o := range outcomes {
		p.note(of[i], batch[i], o)
	}

	if !backoff.Sleep(ctx, min(time.Since(began), longestRest)) {
		return ctx.Err()
	}
	if time.Since(p.recorded) < recordEvery {
		return nil
	}

	return p.recordProgress(ctx)
}

// note counts the outcome of one record. After the last record of a slot it enters the slot as unrecorded, unless the slot
// has moved.
func (p *pass) note(t *tally, e state.Entry, o outcome) {
	switch {
	// The slot or the replica has left this silo, and its next holder does the work. A provider's fence counts as a failure
	// while this silo still holds the slot.
	case errors.As(o.err, new(*view.Refusal)), errors.Is(o.err, state.ErrFenced) && !p.holds(t.slot), errors.Is(o.err, wire.ErrFenced):
		t.lost = true
	case o.err != nil:
		t.failed++
		if len(t.failures) < mostFailures {
			t.failures = append(t.failures, failure{t.slot, shortened(e.Grain.Key()), shortened(o.err.Error())})
		}
	case o.changed:
		p.unrecorded.converted++
	}

	t.left--
	if t.left == 0 && !t.lost {
		p.unrecorded.slots[t.slot] = t.failed
		p.unrecorded.failures = append(p.unrecorded.failures, t.failures[:min(len(t.failures), mostFailures-len(p.unrecorded.failures))]...)
	}
}

func (p *pass) holds(slot int) bool {
	_, holds := p.States.Host.Standing().HoldsSlot(p.title.Kind, slot)
	return holds
}

func shortened(text string) string {
	if len(text) <= failureText {
		return text
	}
	return text[:failureText] + " …"
}

// recordProgress adds what is unrecorded to the job's progress in the ledger.
func (p *pass) recordProgress(ctx context.Context) error {
	if len(p.unrecorded.failures) > 0 {
		f := p.unrecorded.failures[0]
		p.Logger.Warn("a backfill has failed for a grain, and tries again later. siloctl migrations shows all",
			"grain", wire.NewID(p.title.Kind, f.key).String(), "part", p.title.Part, "error", f.error)
	}

	p.keepFailures(p.unrecorded)
	err := p.keep(ctx, p.plan.goal, func(was progress) progress { return was.with(p.unrecorded) })
	p.unrecorded = unrecorded{slots: map[int]int{}}
	p.recorded = time.Now()

	return err
}
