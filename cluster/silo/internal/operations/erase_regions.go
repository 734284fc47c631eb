package operations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/builtin"
	"github.com/martinelli-go/martinelli/cluster/internal/records"
	"github.com/martinelli-go/martinelli/cluster/internal/trouble"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/sparse"
	"github.com/martinelli-go/martinelli/grains/dataflow/record"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The deletion of a global variable (one that all linked regions share) reaches other regions through their links, without its
// key. But their files still contain its bytes. So an erasure continues like this:
//
//  1. In the sweep step, askRegions appends a commit.Purge with Ask. Each region applies that command after the deletions.
//  2. In each other region, the leader of ledger 0 finds that an erasure is due (confirmErasures), and does what siloctl does in
//     this region: it sweeps, makes each silo purge (eraseForRegion), and checks that their storage versions are unchanged. It
//     knows no keys, so it purges whole families.
//  3. That leader appends a commit.Purge with Done. The links bring it back, and describeRegions reports it to siloctl.
//
// To sweep is to remove keys from the records that silos keep for themselves, and to purge is to rewrite a silo's files. Erasures
// are tracked by version vectors, which hold one entry number per region. Region.Erasures holds the last entries that requested
// an erasure, and Region.Purged holds the last ones that this region has carried out. Nothing is due while Purged covers
// Erasures.

const (
	// erasurePollInterval is how often the leader looks for erasures of other regions.
	erasurePollInterval = time.Second
	// scrubTimeout bounds the wait until the log of the region has no delta of a deleted variable.
	scrubTimeout = time.Minute
	// purgeTimeout bounds the purge of one silo. After a failed purge, the leader uses exponential backoff, up to
	// maxPurgeBackoff.
	purgeTimeout, maxPurgeBackoff = time.Hour, 10 * time.Minute
)

// askRegions asks the other regions to replace their files, if one of the keys belongs to a global variable.
func (e *erasure) askRegions(ctx context.Context) error {
	if err := e.describeRegions(ctx); err != nil || e.Regions == nil || !e.Regions.Global {
		return err
	}

	// The siloctl of an earlier release does not wait for confirmations.
	if len(e.Regions.Linked) > 0 && !e.request.AwaitsRegions {
		e.Remains = append(e.Remains, "other regions have not confirmed: use the siloctl of the silos' release")
	}

	return e.Hosts.CommandRegion(ctx, commit.Purge{Ask: true})
}

// describeRegions reports which other regions there are, and which have yet to confirm.
func (e *erasure) describeRegions(ctx context.Context) error {
	if err := e.Hosts.Leaders.CatchUp(ctx); err != nil {
		return err
	}

	r := e.Ledgers.Ledger.Region()
	if len(r.Others) == 0 {
		return nil
	}

	e.Regions = &records.OtherRegions{Global: slices.ContainsFunc(e.grains, func(id wire.ID) bool { return r.IsGlobal(id.Kind()) || e.isSharedLogin(id) })}
	if e.Regions.Global {
		e.Regions.Unconfirmed = r.Unpurged()
	}

	for _, other := range r.Others {
		if other.Removed {
			e.Regions.Removed = append(e.Regions.Removed, other.ID.Name)
		} else {
			e.Regions.Linked = append(e.Regions.Linked, other.ID.Name)
		}
	}

	return nil
}

// awaitScrubbed waits until the region's log has no delta of a deleted variable. If there are many, the ledger removes them in
// steps.
func (e *erasure) awaitScrubbed(ctx context.Context) error {
	for start := time.Now(); ; {
		if r := e.Ledgers.Ledger.Region(); !r.Scrubbing() {
			return nil
		}
		if time.Since(start) > scrubTimeout || !backoff.Sleep(ctx, recordPollInterval) {
			return errors.New("the log for other regions still has changes of deleted variables")
		}
	}
}

// eraseForRegion runs one step of another region's erasure on this silo.
func (s *Admin) eraseForRegion(ctx context.Context, step records.EraseStep) (_ records.Erased, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.Hosts.Life.Context(), cancel)()

	e := &erasure{Admin: s}
	err = e.survey(ctx)
	if err != nil { // survey also brings the ledger up to date
		return e.Erased, err
	}
	if step == records.StepLogins {
		return e.Erased, s.dropErasedLogins(ctx)
	}

	// A process's record contains its key, and so does the entry that deletes the record. So all processes must have deleted
	// their records before any file is replaced. Flows.Unretired returns the records that they have yet to delete.
	var processRecords []wire.ID
	for _, kind := range s.Ledgers.Ledger.Region().Families {
		if s.Ledgers.Ledger.HasDeleted(kind) {
			e.families, processRecords = append(e.families, kind), append(processRecords, s.Hosts.Flows.Unretired(kind)...)
		}
	}

	if remaining := e.awaitRecordsDeleted(ctx, processRecords); len(remaining) > 0 {
		process, _, _ := record.Split(remaining[0].Key())
		return e.Erased, fmt.Errorf("process %s still has a record of a deleted key", process)
	}

	if step != records.StepPurge {
		e.reportSetAsideDirs() // a purge would be pointless while directories from before a rejoin exist
		return e.Erased, nil
	}

	s.Self.Log.InfoContext(sparse.Always(ctx), "the silo replaces its files for an erasure of another region")
	err = e.purge(ctx)
	return e.Erased, err
}

// FollowErasures carries out the erasures of other regions while this silo leads ledger 0, until the incarnation ends.
func (s *Admin) FollowErasures() {
	if s.Hosts.Regions == nil {
		return
	}

	life := s.Hosts.Life
	failing := new(wire.Failing)
	delay := erasurePollInterval

	s.Hosts.Health.Watch(func(f *wire.Findings) {
		failing.Report(f, wire.Trouble{
			Area: trouble.AreaRegion, Name: "erasure", What: "an erasure of another region is not carried out here",
			Next: "Start the silos that are down, or remove them and destroy their directories. Otherwise see the cause",
		})
	})

	life.Repeat(erasurePollInterval, func() {
		purgeStarted, err := s.confirmErasures(life.Context())
		failing.Note(err)
		if err == nil {
			delay = erasurePollInterval
		} else if purgeStarted {
			backoff.Sleep(life.Context(), delay)
			delay = backoff.Next(delay, maxPurgeBackoff)
		}
	})
}

// confirmErasures carries out the erasures that are due. purgeStarted reports that silos were asked to replace their files.
func (s *Admin) confirmErasures(ctx context.Context) (purgeStarted bool, _ error) {
	var foreign commit.Vector

	prepare := func(ctx context.Context, due commit.Vector) error {
		// For an erasure that was requested in this region, the requesting command replaces the files itself, and reports on
		// them.
		r := s.Ledgers.Ledger.Region()
		foreign = slices.DeleteFunc(slices.Clone(due), func(serial commit.Serial) bool { return serial.Origin == r.ID.Origin() })
		if r.Purged.Covers(foreign) {
			return nil
		}

		// While any silo is down, purging the others would be wasted work.
		_, err := s.stepAtAll(ctx, records.Request{ForRegion: records.StepSurvey})
		if err != nil {
			return err
		}

		purgeStarted = true

		return s.sweepAll(ctx, foreign)
	}

	err := s.Hosts.Regions.ConfirmErasures(ctx, prepare, func(ctx context.Context, _ commit.Vector) error {
		if !purgeStarted {
			return nil
		}
		return s.purgeAll(ctx)
	})

	return purgeStarted, err
}

// sweepAll drops the erased logins, and runs the sweep step. Each sweep drops the replies that the ledgers keep for all callers,
// so a retry does not sweep again.
func (s *Admin) sweepAll(ctx context.Context, erasures commit.Vector) error {
	if s.sweptErasures.Covers(erasures) {
		return nil
	}

	if s.Ledgers.Ledger.HasDeleted(builtin.Logins) {
		if _, err := s.stepAtAll(ctx, records.Request{ForRegion: records.StepLogins}); err != nil {
			return err
		}
	}
	if err := (&erasure{Admin: s}).sweep(ctx); err != nil {
		return err
	}
	s.sweptErasures = erasures

	return nil
}

// purgeAll makes all silos replace their files. A silo that has done so may get old files from a silo that has not. So purgeAll
// fails if a silo's storage version (Stamp), which changes when it restarts or receives a replica or a snapshot, has changed by
// the end.
func (s *Admin) purgeAll(ctx context.Context) error {
	purged, err := s.stepAtAll(ctx, records.Request{ForRegion: records.StepPurge})
	if err != nil {
		return err
	}

	surveyed, err := s.stepAtAll(ctx, records.Request{ForRegion: records.StepSurvey})
	if err == nil && !records.SameStamps(purged, surveyed) {
		err = errors.New("silos have started or fetched a ledger meanwhile")
	}

	return err
}
