package schemas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	variablehost "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file writes the cluster's record of its builds. Package silo calls Enter, which registers the incarnation, during startup,
// before the silo joins. Enter checks the build against the newest record, and replaces the record only if its version is
// unchanged. So if two builds start at the same time, the second is checked against a record that includes the first. The
// background loop Tend then follows the record while the silo runs.

// RecordConfig holds the dependencies of a [Record].
type RecordConfig struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Health    *health.Health
	Judge     *Judge         // the schema compatibility checker
	Ledger    *commit.Ledger // ledger 0
	Leaders   *ledgers.Leaders
	Variables *variablehost.Host
	Blocks    *txnhost.Coordinator
	Warned    *sync.Once // shared by the incarnations of a silo
	// Linked returns the differences that would make a build misread the global variables of a linked region.
	Linked func(builds.Known, builds.Build) []schema.Difference

	// As in silo.Config.
	Lease   time.Duration
	Silence time.Duration
}

// Record registers an incarnation in the cluster's record of its builds, and follows changes to that record.
type Record struct {
	RecordConfig
	registrationCounts txnhost.Counts // the transactions that Enter ran; read only after Judge.registered is set
}

// NewRecord returns the Record of an incarnation. It starts nothing.
func NewRecord(c RecordConfig) *Record {
	return &Record{RecordConfig: c}
}

// Enter writes this incarnation and its schemas into the cluster's record, unless the build is refused.
//
// After all silos were stopped, the membership still lists their last incarnations as live. The leader removes them within two
// leases, so a build that cannot run alongside a member waits longer than that before it gives up.
func (s *Record) Enter(ctx context.Context) error {
	var conflict *Misfit
	var deadline time.Time
	for {
		pastDeadline := !deadline.IsZero() && time.Now().After(deadline)
		err := s.tryToRegister(ctx, pastDeadline)
		incompatible, refused := errors.AsType[*Misfit](err)
		switch {
		case err == nil:
			s.registrationCounts = s.Blocks.Counts()
			s.Judge.registered.Store(true)
			return nil
			// An incompatibility with the data is final. An incompatibility with another silo's build is final only after the
			// deadline.
		case refused && (incompatible.Advice != adviceMixedBuilds || pastDeadline), errors.As(err, new(*copyWriteError)):
			return err
		case refused:
			conflict = incompatible
			if deadline.IsZero() {
				deadline = time.Now().Add(4*s.Lease + s.Silence)
			}
		case errors.Is(err, txnhost.ErrStale) && ctx.Err() == nil: // another silo wrote the record first
			continue
		}

		select {
		case <-time.After(registerRetryDelay):
		case <-s.Self.Dismissed(): // the store has been permanently removed, or is an outdated copy
			return fmt.Errorf("silo: %w", s.Self.Dismissal())
		case <-ctx.Done():
			if conflict != nil {
				return conflict
			}
			return fmt.Errorf("silo: registering this build in the ledger: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// BlockCounts returns the silo's transaction counts, without the writes of Enter, which are not transactions of the application.
func (s *Record) BlockCounts() txnhost.Counts {
	if !s.Judge.registered.Load() {
		return txnhost.Counts{}
	}

	all, own := s.Blocks.Counts(), s.registrationCounts
	return txnhost.Counts{
		Committed: all.Committed - own.Committed, Aborted: all.Aborted - own.Aborted, Unknown: all.Unknown - own.Unknown, Again: all.Again - own.Again,
		InLane: all.InLane - own.InLane,
	}
}

// copyWriteError is a disk failure while writing the copy. Retrying does not fix it.
type copyWriteError struct{ error }

func (e *copyWriteError) Unwrap() error { return e.error }

// registerTimeout bounds one attempt to register, and registerRetryDelay is the delay between attempts.
const registerTimeout, registerRetryDelay = 5 * time.Second, 100 * time.Millisecond

// tryToRegister checks the build against the newest record, and replaces the record unless another silo has changed it.
// pastDeadline means that incarnations which have not joined by now are presumed dead: if one of them joins after all, it finds
// the new schemas and stops.
func (s *Record) tryToRegister(ctx context.Context, pastDeadline bool) error {
	ctx, cancel := context.WithTimeout(ctx, registerTimeout)
	defer cancel()

	if err := s.Leaders.CatchUp(ctx); err != nil {
		return err
	}

	version, known, err := s.readRecord()
	// The membership must be current only if the result may depend on which silos run.
	if err == nil && (known.MayClash(s.Judge.Build) || s.Judge.Build.HasGroups()) {
		err = s.Leaders.CatchUpWithMembers(ctx)
	}

	if err != nil {
		return err
	}

	t := s.Self.Views.Current()
	stores := s.Ledger.Silos()

	// Regroups finds the kinds whose //grain:group differs between this build and the members.
	if differences := s.Judge.Build.Regroups(t); len(differences) > 0 {
		return newIncompatibilityError(differences, adviceRegroup)
	}

	// Notice adds the silos of earlier releases to the record. They are registered in a separate write, which persists even if
	// this build is refused. ErrStale then makes Enter retry immediately.
	if next, changed := known.Notice(t, stores); changed {
		return cmp.Or(s.writeRecord(ctx, version, next), txnhost.ErrStale)
	}

	var running []view.SiloID
	for _, id := range slices.Sorted(maps.Keys(known.Stores)) {
		m, _ := t.Member(id)
		registered := known.Stores[id].Incarnation

		// registered is the store's incarnation in the record, and m is its incarnation in the membership. If the record is
		// ahead, that silo is about to join. An incarnation that has joined but not registered does not count: it serves nothing
		// yet, and it will be checked against a record that includes this build.
		isJoining, isServing := m.Incarnation < registered && !pastDeadline, m.Incarnation == registered && m.Alive()
		if id != s.Self.ID && slices.Contains(stores, string(id)) && (isJoining || isServing) {
			running = append(running, id)
		}
	}

	if err := cmp.Or(s.Judge.check(known, true), s.Judge.checkAlongside(s.Self.Store, known, t, running)); err != nil {
		return err
	}
	if differences := s.Linked(known, s.Judge.Build); len(differences) > 0 {
		return newIncompatibilityError(differences, adviceLinked)
	}

	next := known.Enter(view.Run{ID: s.Self.ID, Incarnation: s.Self.Incarnation}, s.Judge.Build, stores)
	if err := s.writeRecord(ctx, version, next); err != nil {
		return err
	}
	if err := s.Judge.saveCopy(withBackfillProgress(next, s.Ledger)); err != nil {
		return &copyWriteError{fmt.Errorf("silo: %w", err)}
	}

	s.Warned.Do(func() { s.warn(known) })
	return nil
}

// readRecord reads the record from this silo's replica. The returned version is never newer than the returned record.
func (s *Record) readRecord() (commit.Attempt, builds.Known, error) {
	version, _, _ := s.Ledger.Get(builds.Key)
	k, err := builds.Read(s.Ledger.Get)
	return version, withBackfillProgress(k, s.Ledger), err
}

// withBackfillProgress returns k with the progress of the backfills filled in.
func withBackfillProgress(k builds.Known, ledger *commit.Ledger) builds.Known {
	k.Converted = map[string]map[string]uint32{}
	for kind, history := range k.Kinds {
		for _, kindSchema := range k.Ran(kind) {
			for _, p := range kindSchema.Parts {
				if p.Version() == 1 || p.Number != 0 && !schema.IsState(p) { // the arguments of durable calls have no backfill
					continue
				}

				// The field Round is the kind's rollback count (Setbacks) that the backfill ran for.
				if progress := backfill.Converted(ledger, kind, p); progress.Version > 0 && progress.Round == history.Setbacks {
					if k.Converted[kind] == nil {
						k.Converted[kind] = map[string]uint32{}
					}
					k.Converted[kind][builds.PartName(p)] = progress.Version
				}
			}
		}
	}

	return k
}

// maxSchemaBytesPerEntry is the maximum size of the schemas in one ledger entry, unless a single schema is larger.
const maxSchemaBytesPerEntry = link.Overhead / 2

// writeRecord writes the schemas that the ledger lacks, and then the record, provided that the record still has the given version.
func (s *Record) writeRecord(ctx context.Context, version commit.Attempt, known builds.Known) error {
	var reads []commit.Read
	var writes []commit.Write
	size := 0
	flush := func() error {
		_, err := s.Blocks.Write(ctx, reads, writes)
		reads = nil
		writes = nil
		size = 0
		return err
	}

	add := func(key commit.StateKey, version commit.Attempt, value []byte) (err error) {
		if size > 0 && size+len(value) > maxSchemaBytesPerEntry {
			err = flush()
		}

		reads, writes = append(reads, commit.Read{Key: key, Version: version}), append(writes, commit.Write{Key: key, Value: value})
		size += len(value)
		return err
	}

	for _, id := range slices.Sorted(maps.Keys(known.Schemas)) {
		if _, _, exists := s.Ledger.Get(builds.SchemaKey(id)); !exists {
			if err := add(builds.SchemaKey(id), commit.Attempt{}, known.Schemas[id].Encode()); err != nil {
				return err
			}
		}
	}

	if err := add(builds.Key, version, known.Record.Encode()); err != nil {
		return err
	}

	return flush()
}

// Tend is the background loop that keeps the silo's copy up to date, and registers the incarnations of earlier releases. It runs
// until the incarnation ends.
func (s *Record) Tend() {
	defer s.Self.Views.Subscribe(func(t *view.Table) {
		// A member that does not advertise the setting builds.Shown runs an earlier release.
		if slices.ContainsFunc(t.Members, func(m view.Member) bool { return m.Alive() && !slices.Contains(m.Versions, builds.Shown) }) {
			lifetime.Signal(s.Judge.changed)
		}
	})()

	failing := s.Health.Chore("schemas", "the silo cannot follow the cluster's record of its builds",
		"See whether the ledger has a leader, and whether this silo's disk works")
	var retry <-chan time.Time
	for ended := false; !ended; {
		select {
		case <-s.Judge.changed:
		case <-retry:
		case <-s.Life.Done():
			ended = true // exit after one last pass
		}

		retry = nil
		err := s.followRecord()
		failing.Note(err)

		if err != nil {
			retry = time.After(time.Second)
		}
	}
}

// followRecord stores the newest record as the copy. It halts the silo if another build writes a version that this one cannot
// read. It also registers silos of earlier releases.
func (s *Record) followRecord() error {
	version, known, err := s.readRecord()
	if saved, _ := s.Judge.Kept(); err != nil || known.Serial < saved.Serial {
		return err
	}
	if err := s.Judge.saveCopy(known); err != nil || s.Life.Err() != nil {
		return err
	}

	// Known.Judge compares the build with every schema that has run. Refused lists the incompatible differences.
	refused := known.Judge(s.Judge.Build, s.Judge.AcceptSchemas).Refused
	tooNew := slices.DeleteFunc(refused, func(d schema.Difference) bool {
		// An administrator who has accepted the kind has thereby also removed this build's schema from the record.
		return d.Class != schema.TooNew || !slices.Contains(known.Kinds[d.Kind].Schemas, s.Judge.Build.Schemas[d.Kind].ID())
	})
	if len(tooNew) > 0 {
		s.Life.Halt(newIncompatibilityError(tooNew, adviceTooNew))
	}

	next, changed := known.Notice(s.Self.Views.Current(), s.Ledger.Silos())
	if !changed {
		return nil
	}

	ctx, cancel := context.WithTimeout(s.Life.Context(), registerTimeout)
	defer cancel()

	return s.writeRecord(ctx, version, next)
}

// warn logs one line about the differences between this build and earlier builds that do not prevent it from starting.
func (s *Record) warn(known builds.Known) {
	compatibility := known.Judge(s.Judge.Build, s.Judge.AcceptSchemas)
	stored, _ := s.Variables.UndeclaredKinds() // an unreadable store terminates the silo anyway
	missing := slices.Compact(slices.Sorted(slices.Values(append(compatibility.Lacks, stored...))))

	var sentences []string
	add := func(names []string, format string) {
		if len(names) > 0 {
			sentences = append(sentences, fmt.Sprintf(format, strings.Join(names, ", ")))
		}
	}

	add(missing, "this build does not declare %s: their data is kept, and siloctl schema lists it")
	add(s.Judge.Build.Undescribed, "the generated code of %s has no schema, so changes of their types are not checked: run go generate")
	add(s.Judge.AcceptSchemas, "Config.AcceptSchemas switches the check of %s off: remove it when all silos have this build")

	for _, d := range append(compatibility.Accepted, compatibility.Warned...) {
		sentences = append(sentences, d.Text)
	}

	if len(sentences) > 0 {
		s.Self.Log.Warn("this silo starts with a build that may not read all data of the cluster", "why", strings.Join(sentences, "; "))
	}
}
