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

// This file has one pass of a job over an assignment, which is a set of slots. The pass lists the records that need work, converts
// them in batches, slot by slot, and sleeps after each batch. About once a second it adds the finished slots to the job's progress.
// If there are too many keys for memory, it divides the slots into chunks, and lists again for each chunk.

const (
	// A pass holds the keys of chunkSize records at a time, or of 1/maxChunks of all records if that is more. Each chunk
	// costs a listing of all records.
	chunkSize, maxChunks = 1 << 17, 16
	// recordInterval is how often a pass records its progress in the ledger.
	recordInterval = time.Second
	// maxBatchDelay limits the delay after a batch.
	maxBatchDelay = 100 * time.Millisecond
	// maxFailureText bounds the key and the error of a failure, in bytes.
	maxFailureText = 512
)

// source lists and processes the records of a job.
type source interface {
	// assignments returns the slots that this silo is currently responsible for.
	assignments() []assignment
	// prepare makes sure that a list of an assignment has everything that any silo has stored or still could store.
	prepare(ctx context.Context, assigned assignment) error
	// list calls each with the records of an assignment that may need work. Some may be listed twice.
	list(ctx context.Context, assigned assignment, each func(slot int, e state.Entry)) error
	// isCheapToList reports whether a list is read from a ledger, and has only records that need work.
	isCheapToList() bool
	// batchSize returns how many records process takes at a time.
	batchSize() int
	// process does the work for the given records, and returns the outcome of each.
	process(ctx context.Context, assigned assignment, records []state.Entry) []outcome
}

// assignment is a set of slots whose records are listed together.
type assignment struct {
	ledger int // the ledger's number, for transactional state
	slots  view.SlotSet
	tokens map[int]uint64 // the fencing tokens by slot, for durable state
}

type outcome struct {
	changed bool
	err     error
}

// pass goes through the records of an assignment once.
type pass struct {
	*job
	plan       plan
	assignment assignment
	// save changes the job's progress record.
	save func(context.Context, Goal, func(progress) progress) error

	unrecorded   unrecorded
	lastRecorded time.Time
}

// chunk holds the records of some slots, by slot.
type chunk map[int][]state.Entry

// run lists the assignment once, to count the records of each slot. If their keys fit into one chunk, it keeps them from that
// list. Otherwise it lists again for each chunk.
func (p *pass) run(ctx context.Context) error {
	p.unrecorded = unrecorded{slots: map[int]int{}}
	p.lastRecorded = time.Now()
	bounded, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()

	if err := p.plan.source.prepare(bounded, p.assignment); err != nil {
		return err
	}

	var counts [view.Slots]int
	all := chunk{}
	total := 0
	err := p.plan.source.list(ctx, p.assignment, func(slot int, e state.Entry) {
		counts[slot]++
		total++
		if total > chunkSize {
			all = nil
		} else {
			all[slot] = append(all[slot], e)
		}
	})
	if err != nil {
		return fmt.Errorf("listing the stored values: %w", err)
	}

	for _, slots := range divide(p.assignment.slots, &counts, max(chunkSize, total/maxChunks)) {
		if total > chunkSize {
			part := p.assignment
			part.slots = slots
			all = chunk{}
			if err := p.plan.source.list(ctx, part, func(slot int, e state.Entry) { all[slot] = append(all[slot], e) }); err != nil {
				return fmt.Errorf("listing the stored values: %w", err)
			}
		}

		if err := p.processChunk(ctx, slots, all); err != nil {
			return err
		}
	}

	return p.recordProgress(ctx)
}

// divide divides slots into sets that have at most maxRecords records, or that have only one slot with records.
func divide(slots view.SlotSet, counts *[view.Slots]int, maxRecords int) (sets []view.SlotSet) {
	for start := 0; start < view.Slots; {
		end, records := start, 0
		for ; end < view.Slots && (records == 0 || records+counts[end] <= maxRecords); end++ {
			records += counts[end]
		}

		sets = append(sets, view.SlotsWhere(func(slot int) bool { return slot >= start && slot < end && slots.Has(slot) }))
		start = end
	}

	return sets
}

// tally counts the outcomes of a slot's records so far.
type tally struct {
	slot, remaining, failed int
	failures                []failure
	slotMoved               bool // another silo holds the slot now
}

// processChunk processes a chunk, in the order of its slots.
func (p *pass) processChunk(ctx context.Context, slots view.SlotSet, all chunk) error {
	var batch []state.Entry
	var tallies []*tally // the tally of each record in batch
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

		t := &tally{slot: slot, remaining: len(records)}
		for _, e := range records {
			batch = append(batch, e)
			tallies = append(tallies, t)
			if len(batch) < p.plan.source.batchSize() {
				continue
			}
			if err := p.process(ctx, batch, tallies); err != nil {
				return err
			}

			batch = batch[:0]
			tallies = tallies[:0]
		}

		delete(all, slot)
	}

	return p.process(ctx, batch, tallies)
}

// process processes a batch. It then sleeps for as long as that took, to leave capacity for the silo's calls.
func (p *pass) process(ctx context.Context, batch []state.Entry, tallies []*tally) error {
	if len(batch) == 0 {
		return nil
	}

	start := time.Now()
	outcomes := p.plan.source.process(ctx, p.assignment, batch)
	if ctx.Err() != nil {
		return ctx.Err()
	}

	for i, o := range outcomes {
		p.countOutcome(tallies[i], batch[i], o)
	}

	if !backoff.Sleep(ctx, min(time.Since(start), maxBatchDelay)) {
		return ctx.Err()
	}
	if time.Since(p.lastRecorded) < recordInterval {
		return nil
	}

	return p.recordProgress(ctx)
}

// countOutcome counts the outcome of one record. After the last record of a slot it adds the slot to the unrecorded progress,
// unless the slot has moved.
func (p *pass) countOutcome(t *tally, e state.Entry, o outcome) {
	switch {
	// This silo no longer has the slot or the ledger's replica, and their next owner does the work. A provider's state.ErrFenced
	// counts as a failure while this silo still holds the slot.
	case errors.As(o.err, new(*view.Refusal)), errors.Is(o.err, state.ErrFenced) && !p.holds(t.slot), errors.Is(o.err, wire.ErrFenced):
		t.slotMoved = true
	case o.err != nil:
		t.failed++
		if len(t.failures) < maxFailures {
			t.failures = append(t.failures, failure{t.slot, truncate(e.Grain.Key()), truncate(o.err.Error())})
		}
	case o.changed:
		p.unrecorded.converted++
	}

	t.remaining--
	if t.remaining == 0 && !t.slotMoved {
		p.unrecorded.slots[t.slot] = t.failed
		p.unrecorded.failures = append(p.unrecorded.failures, t.failures[:min(len(t.failures), maxFailures-len(p.unrecorded.failures))]...)
	}
}

// holds reports whether this silo still serves a slot.
func (p *pass) holds(slot int) bool {
	_, holds := p.States.Host.Standing().HoldsSlot(p.baseReport.Kind, slot)
	return holds
}

func truncate(text string) string {
	if len(text) <= maxFailureText {
		return text
	}
	return text[:maxFailureText] + " …"
}

// recordProgress adds what is unrecorded to the job's progress in the ledger.
func (p *pass) recordProgress(ctx context.Context) error {
	if len(p.unrecorded.failures) > 0 {
		f := p.unrecorded.failures[0]
		p.Logger.Warn("a backfill has failed for a grain, and tries again later. siloctl migrations shows all",
			"grain", wire.NewID(p.baseReport.Kind, f.key).String(), "part", p.baseReport.Part, "error", f.error)
	}

	p.keepFailures(p.unrecorded)
	err := p.save(ctx, p.plan.goal, func(previous progress) progress { return previous.with(p.unrecorded) })
	p.unrecorded = unrecorded{slots: map[int]int{}}
	p.lastRecorded = time.Now()

	return err
}
