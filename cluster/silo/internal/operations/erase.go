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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// An erasure removes some keys from the cluster, down to the bytes on its disks. This file dispatches its steps (see doc.go), and
// contains the step that deletes what a grain has stored. The files erase_*.go contain the other steps, and the deletion of
// events, variables and stored files. Each step can be repeated.
//
// A grain is deleted on the holder of its slot, inside Grains.Erase. That method takes a turn of the grain and ends its
// activation, so the grain saves nothing in the meantime. The state.Owner that it passes identifies the grain and its slot to
// providers. In that turn, delete:
//
//  1. refuses a grain that still has durable calls to make, unless the request has DropCalls, or that is an unfinished saga run;
//  2. deletes each grains.State and journal that any schema of the kind has had, from its provider;
//  3. deletes from ledger 0 what the find step found there (request.Found), if there are several ledgers;
//  4. deletes the txn.State fields, the reminders and the other found states, in one transaction.

// erasure holds the state of one step of an erasure. Erased collects the step's reply.
type erasure struct {
	*Admin
	records.Erased
	request records.Erase
	grains  []wire.ID
	// families are the global families in which another region may have erased a variable. That region does not reveal the keys.
	families []string
	// forAccounts reports that a silo, and not an administrator, has sent the step, for deleted accounts.
	forAccounts bool
}

func (s *Admin) erase(ctx context.Context, from actor.Peer, request records.Erase, forAccounts bool) (_ records.Erased, err error) {
	e := &erasure{Admin: s, request: request, forAccounts: forAccounts}
	var kinds []string
	for _, g := range request.Grains {
		id := wire.NewID(g.Kind, string(g.Key))
		if err := grainhost.CheckKey(id, s.Hosts.Grains.MaxKey); err != nil {
			return e.Erased, permanentError{err}
		}
		if ledgers.IsOwnKind(s.Hosts.Kinds, g.Kind) {
			return e.Erased, permanentError{fmt.Errorf("%.100s has records of silos: name a kind of the application", g.Kind)}
		}

		e.grains, kinds = append(e.grains, id), append(kinds, g.Kind)
	}

	switch {
	case len(e.grains) > records.MostErased && !forAccounts:
		return e.Erased, permanentError{fmt.Errorf("an erasure may have %d keys", records.MostErased)}
	case !s.Hosts.Blocks.Deletes(): // true only if all silos support deletions
		return e.Erased, permanentError{errors.New("a silo has a release that cannot erase. Finish the upgrade, or remove that silo")}
	case forAccounts: // The silo that has sent the step logs the whole batch.
	case request.Step != records.StepSurvey && request.Step != records.StepCheck && request.Step != records.StepFind && request.Step != records.StepRegions:
		slices.Sort(kinds)
		s.Self.Log.InfoContext(sparse.Always(ctx), "an administrator erases", "step",
			string(request.Step), "kinds", slices.Compact(kinds), "keys", len(e.grains),
			"from", from.Addr, "principal", from.Principal)
	}

	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Hosts.Life.Context(), cancel)()

	switch request.Step {
	case records.StepSurvey:
		err = e.survey(ctx)
	case records.StepCheck, records.StepDelete:
		for i := 0; i < len(e.grains) && err == nil; i++ {
			err = e.delete(ctx, e.grains[i], request.Step == records.StepCheck)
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
		err = permanentError{errors.New("the silo is older than this command: upgrade it")}
	}

	return e.Erased, err
}

// delete deletes everything that a grain has stored, even in fields that the application has dropped.
func (e *erasure) delete(ctx context.Context, id wire.ID, onlyCheck bool) error {
	if e.Hosts.Kinds[id.Kind()].Variable() != nil {
		return e.deleteVariable(ctx, id, onlyCheck)
	}
	if seam.IsRecord(id, seam.State) {
		return e.deleteFile(ctx, id, onlyCheck)
	}

	k, err := e.kindOf(ctx, id)
	// Nothing is deleted for a stateless worker, a grain type that has several activations and stores nothing.
	if err != nil || e.Hosts.Kinds[id.Kind()].Grain().Workers > 0 {
		return err
	}
	if err := e.checkHolder(id); err != nil {
		return err
	}

	if k.Schema.Is == wire.IsStream { // delete the events, and then the grain that publishes for the key
		if err := e.deleteEvents(ctx, id, onlyCheck); err != nil || onlyCheck {
			return err
		}
	}

	var external []state.Provider
	if slices.ContainsFunc(k.States(), func(p *records.Part) bool { return p.Is != wire.IsTxnState }) {
		external, err = e.externalProviders(ctx, id.Kind())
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
		return e.checkNoPendingWork(ctx, k, id, numbers)
	}
	if err := e.deleteLookups(ctx, id); err != nil {
		return err
	}

	if len(external) > 0 {
		e.reportExternalData("the states of %s are deleted at their provider, whose own files and logs may still have them: clean those with its tools",
			id.Kind())
	}

	return e.Hosts.Grains.Erase(ctx, id, func(owner state.Owner) error {
		if err := e.checkNoPendingWork(ctx, k, id, numbers); err != nil { // the grain may have run since the check
			return err
		}

		for _, p := range k.States() {
			if p.Is == wire.IsTxnState {
				numbers = append(numbers, p.Number)
			} else if err := e.deleteDurable(ctx, owner, p); err != nil {
				return err
			}
		}

		var inLedger0 []uint32
		for _, f := range e.request.Found { // includes fields that were dropped before schemas were recorded
			switch {
			// numbers already includes the reminders, and the records of silos are not deleted here.
			case f.Number == wire.ReminderState || !commit.OfApplication(f.Number):
			case f.Ledger == 0 && e.Ledgers.Layout.Count > 0:
				inLedger0 = append(inLedger0, f.Number)
			default:
				numbers = append(numbers, f.Number)
			}
		}

		if err := e.deleteFromLedger0(ctx, owner, inLedger0); err != nil {
			return err
		}

		slices.Sort(numbers)
		return e.deleteTransactional(ctx, k, id, slices.Compact(numbers))
	})
}

// kindOf returns the kind of a grain, with all schemas that were ever deployed. It fails unless this silo hosts the kind.
func (e *erasure) kindOf(ctx context.Context, id wire.ID) (*records.Kind, error) {
	switch isLocal, err := e.hostsKind(id.Kind()); {
	case err != nil:
		return nil, err
	case !isLocal || e.Hosts.Kinds[id.Kind()].Grain() == nil:
		return nil, permanentError{fmt.Errorf("no silo hosts grains of the kind %.100s: start one", id.Kind())}
	}

	if err := e.Backfill.States.CatchUp(ctx); err != nil {
		return nil, err
	}

	known, err := builds.Read(e.Ledgers.Ledger.Get)
	if err != nil {
		return nil, err
	}

	k, err := records.NewCatalog(known).Erasable(e.catalogName(id.Kind()))
	if err != nil {
		return nil, permanentError{err}
	}

	return k, nil
}

// checkNoPendingWork refuses a grain that has work left. It reads the dead letters last. A failed call becomes a dead letter
// before it leaves the grain's reminders, so in this order the call appears in at least one of the two.
func (e *erasure) checkNoPendingWork(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) error {
	if _, err := e.readVersions(ctx, k, id, numbers); err != nil || e.request.DropCalls {
		return err
	}
	if err := e.Backfill.States.CatchUp(ctx); err != nil {
		return err
	}
	if calls, _ := e.Letters.Of([]wire.ID{id}); len(calls) > 0 {
		return permanentError{fmt.Errorf("a durable call from or to it is the dead letter %s, and others may depend on that call. "+
			"Retry it with siloctl dead-letters, or discard it with --drop-calls", slices.Min(calls))}
	}

	return nil
}

// hasPendingCalls reports whether the reminders of a grain may have a durable call that is still to be made. Such a call is
// stored as a wire.Reminder whose field Post is set. Its field To is zero if the grain calls itself. A saga run's calls to itself
// only drive the run, and do not count. Nor do delayed calls, which are erased like reminders: they call the erased grain,
// perhaps years from now.
func (e *erasure) hasPendingCalls(k *records.Kind, id wire.ID, reminders []byte) bool {
	all, err := wire.ReminderCodec.Decode(reminders)
	return err != nil || slices.ContainsFunc(all, func(r wire.Reminder) bool {
		return r.Post && !r.IsDelayed() && (k.Schema.Is != wire.IsSaga || !r.To.IsZero()) && !e.Hosts.Reminders.Finished(id, r.ID)
	})
}

// deleteFromLedger0 deletes states of a grain that are in ledger 0, in one transaction. The transaction also reads the record by
// which this silo has claimed the grain's slot, as a save does. Without that read, the transaction would be routed to the grain's
// own ledger.
func (e *erasure) deleteFromLedger0(ctx context.Context, owner state.Owner, numbers []uint32) error {
	var reads []commit.Read
	var writes []commit.Write
	for _, number := range numbers {
		key := commit.StateKey{Grain: owner.Grain, State: number}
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

	claim := commit.StateKey{Grain: wire.NewID(owner.Grain.Kind(), strconv.Itoa(owner.Slot)), State: commit.SlotState}
	version, _, err := e.Hosts.Blocks.Load(ctx, claim)
	if err == nil {
		_, err = e.Hosts.Blocks.Write(ctx, append(reads, commit.Read{Key: claim, Version: version}), writes)
	}

	e.Deleted += len(writes)
	return err
}

// deleteDurable deletes a grains.State or a journal. Saving nil deletes a record. A journal with segments (further records with
// its events) first gets a tombstone, as in wire.DeleteJournal, so a failure cannot leave a part that looks like the whole
// journal. The segments are then deleted from last to first, because a search for them stops at the first missing one. The
// tombstone is deleted last.
func (e *erasure) deleteDurable(ctx context.Context, owner state.Owner, p *records.Part) (err error) {
	provider := e.Hosts.Grains.States
	versions := map[uint32]string{}
	load := func(number uint32) (stored bool) {
		var all []state.Record
		if err == nil {
			all, err = provider.Load(ctx, owner, []state.Field{{Number: number, Name: p.Name}})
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
			versions[number], err = provider.Save(ctx, owner, state.Field{Number: number, Name: p.Name}, state.Record{Version: versions[number], Value: value})
		}
	}

	load(p.Number)
	var segments []uint32 // includes the first absent segment, because a provider may have recorded its key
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

// readVersions returns the versions of those of the given transactional states that are stored. It refuses unfinished saga runs
// and pending durable calls.
func (e *erasure) readVersions(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) (stored []commit.Read, _ error) {
	for _, number := range numbers {
		key := commit.StateKey{Grain: id, State: number}
		switch version, value, err := e.Hosts.Blocks.Load(ctx, key); {
		case err != nil:
			return nil, err
		case k.Schema.Is == wire.IsSaga && number == records.RunState && records.IsUnfinished(value):
			return nil, permanentError{errors.New("the run is unfinished, or its parent has yet to collect its result. Wait for it, " +
				"or cancel or abandon it or its parent with siloctl sagas")}
		case k.Schema.Is == wire.IsSaga && number == records.LimiterState && len(value) > 0:
			return nil,
				permanentError{errors.New(
					"that is not a run, but the queue of a limit, in which runs may be waiting. It is deleted automatically when it is idle")}
		case number == wire.ReminderState && !e.request.DropCalls && e.hasPendingCalls(k, id, value):
			return nil,
				permanentError{errors.New("it has pending durable calls, which others may depend on. " +
					"Wait until siloctl get shows none, or discard them with --drop-calls")}
		case !version.IsZero():
			stored = append(stored, commit.Read{Key: key, Version: version})
		}
	}

	return stored, nil
}

// deleteTransactional deletes states in one transaction. The final read waits until each ledger has finished that transaction.
func (e *erasure) deleteTransactional(ctx context.Context, k *records.Kind, id wire.ID, numbers []uint32) error {
	for {
		reads, err := e.readVersions(ctx, k, id, numbers)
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
		} else if !errors.Is(err, txnhost.ErrStale) {
			return err
		}
	}
}

// propose appends a command to a ledger, and returns a position at which it is applied.
func (e *erasure) propose(ctx context.Context, ledger int, c commit.Erase) (uint64, error) {
	reply, err := e.Hosts.Leaders.Link.Do(ctx, &link.LeaderRequest{Op: link.OpPropose, Ledger: ledger, Entry: commit.EncodeEntry(c)})
	if err != nil {
		return 0, err
	}
	return reply.Applied, nil
}
