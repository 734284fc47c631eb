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
	variables "github.com/martinelli-go/martinelli/grains/variable/host"
	"github.com/martinelli-go/martinelli/txn/commit"
	blocks "github.com/martinelli-go/martinelli/txn/host"
)

// This file writes the cluster's record of its builds. Package silo calls Enter during the start, before the silo joins.
// Enter judges the build by the newest record, and replaces the record only if its version is unchanged. So of two builds
// that start at once, the second is judged by a record that has the first. Tend then follows the record while the silo runs.

// RecordConfig is what [Record] depends on.
type RecordConfig struct {
	Self      *identity.Self
	Life      *lifetime.Life
	Health    *health.Health
	Judge     *Judge
	Ledger    *commit.Ledger // ledger 0
	Leaders   *ledgers.Leaders
	Variables *variables.Host
	Blocks    *blocks.Coordinator
	Warned    *sync.Once // shared by the incarnations of a silo
	// Linked returns why a build would misread the global variables of a linked region.
	Linked func(builds.Known, builds.Build) []schema.Difference

	// As in silo.Config.
	Lease   time.Duration
	Silence time.Duration
}

// Record enters an incarnation in the cluster's record of its builds, and follows that record.
type Record struct {
	RecordConfig
	writes blocks.Counts // that entering took; read only after Judge.entered
}

// NewRecord returns the Record of an incarnation. It starts nothing.
func NewRecord(c RecordConfig) *Record {
	return &Record{RecordConfig: c}
}

// Enter writes this incarnation and its schemas into the cluster's record, unless the build is refused.
//
// After all silos were stopped, the membership still has their last incarnations as living. The leader removes them within two
// leases. So a build that cannot run beside a member waits for longer than that before it gives up.
func (s *Record) Enter(ctx context.Context) error {
	var beside *Misfit
	var patience time.Time
	for {
		late := !patience.IsZero() && time.Now().After(patience)
		err := s.tryToEnter(ctx, late)
		wrong, refused := errors.AsType[*Misfit](err)
		switch {
		case err == nil:
			s.writes = s.Blocks.Counts()
			s.Judge.entered.Store(true)
			return nil
		// A misfit with the data is final. One with another silo's build is final only after the wait.
		case refused && (wrong.Advice != adviceBeside || late), errors.As(err, new(*copyFailed)):
			return err
		case refused:
			beside = wrong
			if patience.IsZero() {
				patience = time.Now().Add(4*s.Lease + s.Silence)
			}
		case errors.Is(err, blocks.ErrStale) && ctx.Err() == nil: // another silo was first
			continue
		}

		select {
		case <-time.After(enterPause):
		case <-s.Self.Dismissed():
			return fmt.Errorf("silo: %w", s.Self.Dismissal())
		case <-ctx.Done():
			if beside != nil {
				return beside
			}
			return fmt.Errorf("silo: entering this build in the ledger: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// BlockCounts leaves out the writes of Enter, which are no blocks of the application.
func (s *Record) BlockCounts() blocks.Counts {
	if !s.Judge.entered.Load() {
		return blocks.Counts{}
	}

	all, own := s.Blocks.Counts(), s.writes
	return blocks.Counts{
		Committed: all.Committed - own.Committed, Aborted: all.Aborted - own.Aborted, Unknown: all.Unknown - own.Unknown, Again: all.Again - own.Again,
		InLane: all.InLane - own.InLane,
	}
}

// copyFailed is a failure of the disk, which another try does not mend.
type copyFailed struct{ error }

func (e *copyFailed) Unwrap() error { return e.error }

// enterTime bounds one try, and enterPause is the time between two.
const enterTime, enterPause = 5 * time.Second, 100 * time.Millisecond

// tryToEnter judges the build by the newest record, and replaces that if nobody else has. Late says that incarnations which have
// not joined by now are taken for dead: if one joins after all, it finds the new schemas and stops.
func (s *Record) tryToEnter(ctx context.Context, late bool) error {
	ctx, cancel := context.WithTimeout(ctx, enterTime)
	defer cancel()

	if err := s.Leaders.CatchUp(ctx); err != nil {
		return err
	}

	version, k, err := s.known()
	// The view must be current only if the judgement may depend on which silos run.
	if err == nil && (k.MayClash(s.Judge.Build) || s.Judge.Build.HasGroups()) {
		err = s.Leaders.CatchUpWithMembers(ctx)
	}

	if err != nil {
		return err
	}

	t := s.Self.Views.Current()
	stores := s.Ledger.Silos()
	if all := s.Judge.Build.Regroups(t); len(all) > 0 {
		return wrongBuild(all, adviceRegroup)
	}

	// Silos of earlier releases are noticed in a write of their own, which stays if this build is refused. ErrStale then makes
	// Enter try again at once.
	if next, noticed := k.Notice(t, stores); noticed {
		return cmp.Or(s.writeKnown(ctx, version, next), blocks.ErrStale)
	}

	var running []view.SiloID
	for _, id := range slices.Sorted(maps.Keys(k.Stores)) {
		m, _ := t.Member(id)
		entered := k.Stores[id].Incarnation

		// entered is the store's incarnation in the record, and m its incarnation in the view. If the record is ahead, that
		// silo is about to join. An incarnation that has joined and not entered does not count. It serves nothing yet, and
		// this build is in the record by which it will be judged.
		joins, serves := m.Incarnation < entered && !late, m.Incarnation == entered && m.Alive()
		if id != s.Self.ID && slices.Contains(stores, string(id)) && (joins || serves) {
			running = append(running, id)
		}
	}

	if err := cmp.Or(s.Judge.judge(k, true), s.Judge.judgeBeside(s.Self.Store, k, t, running)); err != nil {
		return err
	}
	if all := s.Linked(k, s.Judge.Build); len(all) > 0 {
		return wrongBuild(all, adviceLinked)
	}

	next := k.Enter(view.Run{ID: s.Self.ID, Incarnation: s.Self.Incarnation}, s.Judge.Build, stores)
	if err := s.writeKnown(ctx, version, next); err != nil {
		return err
	}
	if err := s.Judge.keepCopy(withConverted(next, s.Ledger)); err != nil {
		return &copyFailed{fmt.Errorf("silo: %w", err)}
	}

	s.Warned.Do(func() { s.warn(k) })
	return nil
}

// known reads the record from this silo's replica. The version is not newer than what was read.
func (s *Record) known() (commit.Attempt, builds.Known, error) {
	version, _, _ := s.Ledger.Get(builds.Key)
	k, err := builds.Read(s.Ledger.Get)
	return version, withConverted(k, s.Ledger), err
}

// withConverted adds how far the backfills have come.
func withConverted(k builds.Known, ledger *commit.Ledger) builds.Known {
	k.Converted = map[string]map[string]uint32{}
	for kind, h := range k.Kinds {
		for _, ran := range k.Ran(kind) {
			for _, p := range ran.Parts {
				if p.Version() == 1 || p.Number != 0 && !schema.IsState(p) { // stored calls have no backfill
					continue
				}

				// Round is the number of setbacks for which that backfill ran.
				if reached := backfill.Converted(ledger, kind, p); reached.Version > 0 && reached.Round == h.Setbacks {
					if k.Converted[kind] == nil {
						k.Converted[kind] = map[string]uint32{}
					}
					k.Converted[kind][builds.PartName(p)] = reached.Version
				}
			}
		}
	}

	return k
}

// schemasAtOnce is how many bytes of schemas go into one entry, unless a single one has more.
const schemasAtOnce = link.Overhead / 2

// writeKnown writes the schemas that the ledger lacks, and then the record, if the ledger still has it in the given version.
func (s *Record) writeKnown(ctx context.Context, version commit.Attempt, k builds.Known) error {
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
		if size > 0 && size+len(value) > schemasAtOnce {
			err = flush()
		}

		reads, writes = append(reads, commit.Read{Key: key, Version: version}), append(writes, commit.Write{Key: key, Value: value})
		size += len(value)
		return err
	}

	for _, id := range slices.Sorted(maps.Keys(k.Schemas)) {
		if _, _, there := s.Ledger.Get(builds.SchemaKey(id)); !there {
			if err := add(builds.SchemaKey(id), commit.Attempt{}, k.Schemas[id].Encode()); err != nil {
				return err
			}
		}
	}

	if err := add(builds.Key, version, k.Record.Encode()); err != nil {
		return err
	}

	return flush()
}

// Tend keeps the copy up to date, and enters the incarnations of earlier releases, until the incarnation ends.
func (s *Record) Tend() {
	defer s.Self.Views.Subscribe(func(t *view.Table) {
		// A member without builds.Shown is of an earlier release.
		if slices.ContainsFunc(t.Members, func(m view.Member) bool { return m.Alive() && !slices.Contains(m.Versions, builds.Shown) }) {
			lifetime.Signal(s.Judge.changed)
		}
	})()

	failing := s.Health.Chore("schemas", "the silo cannot follow the cluster's record of its builds",
		"See whether the ledger has a leader, and whether this silo's disk works")
	var again <-chan time.Time
	for ended := false; !ended; {
		select {
		case <-s.Judge.changed:
		case <-again:
		case <-s.Life.Done():
			ended = true // after a last look
		}

		again = nil
		err := s.followRecord()
		failing.Note(err)

		if err != nil {
			again = time.After(time.Second)
		}
	}
}

// followRecord stores the newest record as the copy. It halts the silo if another build writes a version that this one
// cannot read. It also notices silos of earlier releases.
func (s *Record) followRecord() error {
	version, k, err := s.known()
	if kept, _ := s.Judge.Kept(); err != nil || k.Serial < kept.Serial {
		return err
	}
	if err := s.Judge.keepCopy(k); err != nil || s.Life.Err() != nil {
		return err
	}

	refused := k.Judge(s.Judge.Build, s.Judge.AcceptSchemas).Refused
	tooNew := slices.DeleteFunc(refused, func(d schema.Difference) bool {
		// An administrator who has accepted the kind has also struck this build's schema from the record.
		return d.Class != schema.TooNew || !slices.Contains(k.Kinds[d.Kind].Schemas, s.Judge.Build.Schemas[d.Kind].ID())
	})
	if len(tooNew) > 0 {
		s.Life.Halt(wrongBuild(tooNew, adviceGoForward))
	}

	next, noticed := k.Notice(s.Self.Views.Current(), s.Ledger.Silos())
	if !noticed {
		return nil
	}

	ctx, cancel := context.WithTimeout(s.Life.Context(), enterTime)
	defer cancel()

	return s.writeKnown(ctx, version, next)
}

// warn says in one line in what the build differs from those before it, and yet may start.
func (s *Record) warn(k builds.Known) {
	v := k.Judge(s.Judge.Build, s.Judge.AcceptSchemas)
	stored, _ := s.Variables.UndeclaredKinds() // a store that cannot be read ends the silo by itself
	lacks := slices.Compact(slices.Sorted(slices.Values(append(v.Lacks, stored...))))

	var sentences []string
	say := func(names []string, format string) {
		if len(names) > 0 {
			sentences = append(sentences, fmt.Sprintf(format, strings.Join(names, ", ")))
		}
	}

	say(lacks, "this build does not declare %s: their data is kept, and siloctl schema lists it")
	say(s.Judge.Build.Undescribed, "the generated code of %s has no schema, so changes of their types are not checked: run go generate")
	say(s.Judge.AcceptSchemas, "Config.AcceptSchemas switches the check of %s off: remove it when all silos have this build")

	for _, d := range append(v.Accepted, v.Warned...) {
		sentences = append(sentences, d.Text)
	}

	if len(sentences) > 0 {
		s.Self.Log.Warn("this silo starts with a build that may not read all data of the cluster", "why", strings.Join(sentences, "; "))
	}
}
