package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	grainhost "github.com/martinelli-go/martinelli/grains/host"
	"github.com/martinelli-go/martinelli/grains/state"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file dispatches the steps of an erasure (see doc.go), and has the step that deletes what a grain has stored. The
// files erase_*.go have the other steps, and the deletion of events, variables and stored files. Each step can be repeated.
//
// A grain is deleted on the holder of its slot, inside Grains.Erase. That takes a turn of the grain and ends its activation,
// so the grain saves nothing meanwhile. The state.Owner that it passes names the grain and its slot, for providers. In that
// turn, delete:
//
//  1. refuses a grain that still owes durable calls, unless the order has DropCalls, or an unfinished run of a saga;
//  2. deletes each grains.State and journal that any schema of the kind has had, at its provider;
//  3. deletes in ledger 0 what the step find has found there (order.Found), if there are several ledgers;
//  4. deletes the txn.State fields, the reminders and the other found states, in one block.

// erasing is one step of an erasure. Erased collects its reply.
type erasing struct {
	*Admin
	records.Erased
	order  records.Erase
	grains []wire.ID
	// families are the global ones in which another region may have erased a variable. It does not tell the keys.
	families []string
	// ofAccounts says that a silo has sent the step for deleted accounts, and no administrator.
	ofAccounts bool
}

func (s *Admin) erase(ctx context.Context, from actor.Peer, order records.Erase, ofAccounts bool) (_ records.Erased, err error) {
	e := &erasing{Admin: s, order: order, ofAccounts: ofAccounts}
	var kinds []string
	for _, g := range order.Grains {
		id := wire.NewID(g.Kind, string(g.Key))
		if err := grainhost.CheckKey(id, s.Hosts.Grains.MaxKey); err != nil {
			return e.Erased, refusal{err}
		}
		if ledgers.IsOwnKind(s.Hosts.Kinds, g.Kind) {
			return e.Erased, refusal{fmt.Errorf("%.100s has records of silos: name a kind of the application", g.Kind)}
		}

		e.grains, kinds = append(e.grains, id), append(kinds, g.Kind)
	}

	switch {
	case len(e.grains) > records.MostErased && !ofAccounts:
		return e.Erased, refusal{fmt.Errorf("an erasure may have %d keys", records.MostErased)}
	case !s.Hosts.Blocks.Deletes():
		return e.Erased, refusal{errors.New("a silo has a release that cannot erase. Finish the upgrade, or remove that silo")}
	case ofAccounts: // The silo that has sent the step logs the whole batch.
	case order.Step != records.StepSurvey && order.Step != records.StepCheck && order.Step != records.StepFind && order.Step != records.StepRegions:
		slices.Sort(kinds)
		s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator erases", "step", string(order.Step), "kinds", slices.Compact(kinds), "keys", len(e.grains),
			"from", from.Addr, "principal", from.Principal)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Hosts.Life.Context(), cancel)()

	switch order.Step {
	case records.StepSurvey:
		err = e.survey(ctx)
	case records.StepCheck, records.StepDelete:
		for i := 0; i < len(e.grains) && err == nil; i++ {
			err = e.delete(ctx, e.grains[i], order.Step == records.StepCheck)
		}
	case records.StepFind: // the first step that has all keys
		err = e.checkAliases(ctx)
		if err == nil {
			err = e.find(ctx)
		}
	case records.StepSweep:
		err = e.askRegions(ctx)
		if err == nil {
			err = e.sweep(ctx)
		}
	case records.StepRegions:
		err = e.describeRegions(ctx)
	case records.StepAliases:
		err = e.findAliases(ctx)
	case records.StepEndLogin:
		err = e.endLogin(ctx)
	case records.StepPurge:
		e.Store = string(s.Self.ID)
		err = e.purge(ctx)
		s.Feeds.Erase(e.grains) // the replicas have caught up
	default:
		err = refusal{errors.New("the silo is older than this command: upgrade it")}
	}

	return e.Erased, err
}

// delete deletes all that a grain has stored, also in fields that the application has dropped.
func (e *erasing) delete(ctx context.Context, id wire.ID, onlyCheck bool) error {
	if e.Hosts.Kinds[id.Kind()].Variable() != nil {
		return e.deleteVariable(ctx, id, onlyCheck)
	}
	if seam.IsRecord(id, seam.State) {
		return e.deleteFile(ctx, id, onlyCheck)
	}

	k, err := e.kindOf(ctx, id)
	// Nothing is deleted for a stateless worker.
	if err != nil || e.Hosts.Kinds[id.Kind()].Grain().Workers > 0 {
		return err
	}
	if err := e.holds(id); err != nil {
		return err
	}

	if k.Schema.Is == wire.IsStream { // and then the grain that publishes for the key
		if err := e.deleteEvents(ctx, id, onlyCheck); err != nil || onlyCheck {
			return err
		}
	}

	var outside []state.Provider
	if slices.ContainsFunc(k.States(), func(p *records.Part) bool { return p.Is != wire.IsTxnState }) {
		outside, err = e.outside(ctx, id.Kind())
		if err != nil {
			return err
		}
	}

	// numbers collects the states that deleteTransactional deletes.
	numbers := []uint32{wire.ReminderState}
	if k.Schema.Is == wire.IsSaga {
		numbers = []uint32{records.RunState, records.LimiterState, wire.ReminderState}
	}

	if onlyCheck {
		return e.checkSettled(ctx, k, id, numbers)
	}
	if err := e.unlink(ctx, id); err != nil {
		return err
	}

	if len(outside) > 0 {
		e.remainsOutside("the states of %s are deleted at their provider, whose own files and logs may still have them: clean those with its tools", id.Kind())
	}

	return e.Hosts.Grains.Erase(ctx, id, func(by state.Owner) error {
		if err := e.checkSettled(ctx, k, id, numbers); err != nil { // the grain may have run since the check
			return err
		}

		for _, p := range k.States() {
			if p.Is == wire.IsTxnState {
				numbers = append(numbers, p.Number)
			} else if err := e.deleteDurable(ctx, by, p); err != nil {
				return err
			}
		}

		var saved []uint32
		for _, f := range e.order.Found { // with fields that were dropped before there were schemas
			switch {
			// numbers has the reminders already, and the records of silos are not deleted here.
			case f.Number == wire.ReminderState || !commit.OfApplication(f.Number):
			case f.Ledger == 0 && e.Ledgers.Layout.Count > 0:
				saved = append(saved, f.Number)
			default:
				numbers = append(numbers, f.Number)
			}
		}

		if err := e.deleteSaved(ctx, by, saved); err != nil {
			return err
		}

		slices.Sort(numbers)
		return e.deleteTransactional(ctx, k, id, slices.Compact(numbers))
	})
}

// kindOf returns the kind of a grain with all schemas that have run, if this silo hosts it.
func (e *erasing) kindOf(ctx context.Context, id wire.ID) (*records.Kind, error) {
	switch own, err := e.hosts(id.Kind()); {
	case err != nil:
		return nil, err
	case !own || e.Hosts.Kinds[id.Kind()].Grain() == nil:
		return nil, refusal{fmt.Errorf("no silo hosts grains of the kind %.100s: start one", id.Kind())}
	}

	if err := e.Backfill.States.CatchUp(ctx); err != nil {
		return nil, err
	}

	known, err := builds.Read(e.Ledgers.Ledger.Get)
	if err != nil {
		return nil, err
	}

	k, err := records.NewCatalog(known).Erasable(e.wholeName(id.Kind()))
	if err != nil {
		return nil, refusal{err}
	}

	return k, nil
}

// checkSettled refuses a grain that has work left. It reads the dead letters last. A failed call becomes a letter before it
// leaves the grain's reminders, so in this order the call shows in one of the two.
func (e *erasing) checkSettled(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) error {
	if _, err := e.read(ctx, k, id, numbers); err != nil || e.order.DropCalls {
		return err
	}
	if err := e.Backfill.States.CatchUp(ctx); err != nil {
		return err
	}
	if calls, _ := e.Letters.Of([]wire.ID{id}); len(calls) > 0 {
		return refusal{fmt.Errorf("a durable call from or to it is the dead letter %s, and may be owed to others. "+
			"Retry it with siloctl dead-letters, or give it up with --drop-calls", slices.Min(calls))}
	}

	return nil
}

// owes says whether the reminders of a grain may have a durable call that is still to be made. Such a call is a reminder
// with Post, and its To is zero if the grain calls itself. The calls of a saga's run to itself only drive it, and do not
// count. Nor do delayed calls, which are erased like reminders: they call the erased grain, perhaps in years.
func (e *erasing) owes(k *records.Kind, id wire.ID, reminders []byte) bool {
	all, err := wire.ReminderCodec.Decode(reminders)
	return err != nil || slices.ContainsFunc(all, func(r wire.Reminder) bool {
		return r.Post && !r.IsDelayed() && (k.Schema.Is != wire.IsSaga || !r.To.IsZero()) && !e.Hosts.Reminders.Finished(id, r.ID)
	})
}

// deleteSaved deletes states of a grain that are in ledger 0, in one block. The block also reads the record by which this
// silo has claimed the grain's slot, as a save does. Without that read, the block would be routed to the grain's own ledger.
func (e *erasing) deleteSaved(ctx context.Context, by state.Owner, numbers []uint32) error {
	var reads []commit.Read
	var writes []commit.Write
	for _, number := range numbers {
		key := commit.StateKey{Grain: by.Grain, State: number}
		reply, err := e.Hosts.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpLoad, Key: key})
		if err != nil {
			return err
		}

		if !reply.Version.IsZero() {
			reads, writes = append(reads, commit.Read{Key: key, Version: reply.Version}), append(writes, commit.Write{Key: key, Delete: true})
		}
	}

	if len(writes) == 0 {
		return nil
	}

	claim := commit.StateKey{Grain: wire.NewID(by.Grain.Kind(), strconv.Itoa(by.Slot)), State: commit.SlotState}
	version, _, err := e.Hosts.Blocks.Load(ctx, claim)
	if err == nil {
		_, err = e.Hosts.Blocks.Write(ctx, append(reads, commit.Read{Key: claim, Version: version}), writes)
	}

	e.Deleted += len(writes)
	return err
}

// deleteDurable deletes a grains.State or a journal. To save nil is to delete. A journal with segments is first marked as
// deleted, as wire.DeleteJournal does, so a failure leaves no part that would pass for the whole. The segments then go from
// the last to the first, because a search for them ends at the first that is missing. The mark goes last.
func (e *erasing) deleteDurable(ctx context.Context, by state.Owner, p *records.Part) (err error) {
	at := e.Hosts.Grains.States
	versions := map[uint32]string{}
	load := func(number uint32) (stored bool) {
		var all []state.Record
		if err == nil {
			all, err = at.Load(ctx, by, []state.Field{{Number: number, Name: p.Name}})
		}

		stored = err == nil && all[0].Version != ""
		if stored {
			versions[number] = all[0].Version
			e.Deleted++
		}

		return stored
	}

	save := func(number uint32, value []byte) {
		if err == nil {
			versions[number], err = at.Save(ctx, by, state.Field{Number: number, Name: p.Name}, state.Record{Version: versions[number], Value: value})
		}
	}

	load(p.Number)
	var segments []uint32 // and the first that is absent: a provider may have noted its key
	if p.Is == wire.IsJournal {
		for number := range wire.SegmentsOf(p.Number) {
			segments = append(segments, number)
			if !load(number) {
				break
			}
		}
	}

	if len(segments) > 1 {
		if versions[p.Number] == "" {
			save(p.Number, []byte{})
		}
		save(p.Number, wire.AppendDeletionMark(nil, uint32(len(segments))))
	}

	for _, number := range slices.Backward(segments) {
		save(number, nil)
	}

	save(p.Number, nil)
	return err
}

// read returns the versions of those transactional states that are stored. It refuses unfinished runs and calls.
func (e *erasing) read(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) (stored []commit.Read, _ error) {
	for _, number := range numbers {
		key := commit.StateKey{Grain: id, State: number}
		switch version, value, err := e.Hosts.Blocks.Load(ctx, key); {
		case err != nil:
			return nil, err
		case k.Schema.Is == wire.IsSaga && number == records.RunState && records.IsUnfinished(value):
			return nil, refusal{errors.New("the run is unfinished, or its parent has yet to collect its result. Wait for it, " +
				"or cancel or abandon it or its parent with siloctl sagas")}
		case k.Schema.Is == wire.IsSaga && number == records.LimiterState && len(value) > 0:
			return nil,
				refusal{errors.New("that is not a run, but the queue of a limit, in which runs may be waiting. It is deleted automatically when it is idle")}
		case number == wire.ReminderState && !e.order.DropCalls && e.owes(k, id, value):
			return nil,
				refusal{errors.New("it keeps durable calls, which may be owed to others. Wait until siloctl get shows none, or give them up with --drop-calls")}
		case !version.IsZero():
			stored = append(stored, commit.Read{Key: key, Version: version})
		}
	}

	return stored, nil
}

// deleteTransactional deletes states in one block. The last read waits until each ledger has finished that.
func (e *erasing) deleteTransactional(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) error {
	for {
		reads, err := e.read(ctx, k, id, numbers)
		if len(reads) == 0 {
			return err
		}

		var writes []commit.Write
		for _, r := range reads {
			writes = append(writes, commit.Write{Key: r.Key, Delete: true})
		}

		_, err = e.Hosts.Blocks.Write(ctx, reads, writes)
		if err == nil {
			e.Deleted += len(writes)
		} else if !errors.Is(err, blocks.ErrStale) {
			return err
		}
	}
}

// propose appends a command to a ledger, and returns a position at which it is applied.
func (e *erasing) propose(ctx context.Context, ledger int, c commit.Erase) (uint64, error) {
	reply, err := e.Hosts.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Ledger: ledger, Entry: commit.EncodeEntry(c)})
	if err != nil {
		return 0, err
	}
	return reply.Applied, nil
}
