package schemas

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/disk"
	"github.com/martinelli-go/martinelli/cluster/internal/backfill"
	"github.com/martinelli-go/martinelli/cluster/internal/builds"
	"github.com/martinelli-go/martinelli/cluster/internal/schema"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// A build is checked against the cluster's schemas four times, each time before it could touch the data that they describe:
//
//  1. against the copy in its data directory, or the backup there, before anything is opened (this file);
//  2. against the copies of other silos, before the logs and the variables are opened (exchange.go);
//  3. against each newer record that its replica of the ledger applies, which precedes all data of that schema (this file);
//  4. against the newest record, when it registers itself there, before it joins (record.go).

// Misfit is the error for a build that is incompatible with the cluster's data. Applications receive it as a silo.WrongBuild,
// which documents the fields.
type Misfit struct {
	Kinds       []string
	Differences []string
	Advice      string
}

func (e *Misfit) Error() string {
	const limit = 10
	shown := e.Differences
	if len(shown) > limit {
		shown = append(shown[:limit:limit], fmt.Sprintf("and %d more", len(shown)-limit))
	}

	return fmt.Sprintf("silo: this build does not fit the cluster's data: %s. The data is unchanged. %s", strings.Join(shown, "; "), e.Advice)
}

const (
	adviceIncompatible = "Go back to the previous build. If grain_gen.lock was lost or edited, restore it and run go generate. " +
		"If nothing was ever stored of a kind, name it in Config.AcceptSchemas"
	adviceUnconverted = "Go back to the previous build, or put the migration back. " +
		"Remove it when siloctl says that the backfill has finished. If it says \"on use\", and no old value is left, name the kind in Config.AcceptSchemas"
	adviceTooNew  = "Go back to the build that has written that version. If that build never served, name the kind in Config.AcceptSchemas"
	adviceRegroup = "Keep //grain:group as it was. To change the placement of the grains, declare another kind, " +
		"and move their states with siloctl export and import"
	adviceLinked = "Go back to the previous build, and generate the code of all regions from one grain_gen.lock. " +
		"If this build is to replace that of the other region, name the kind in Config.AcceptSchemas"
	adviceMixedBuilds = "Stop all silos before you start this build, " +
		"or give each migration its reverse (//grain:migrate back) and keep the numbers of replicas. Until then go back to the previous build"
)

func newIncompatibilityError(differences []schema.Difference, advice string) *Misfit {
	e := &Misfit{Advice: advice}
	for _, d := range differences {
		e.Kinds, e.Differences = append(e.Kinds, d.Kind), append(e.Differences, d.Text)
	}

	slices.Sort(e.Kinds)
	e.Kinds = slices.Compact(e.Kinds)
	return e
}

// Config holds the dependencies of a [Judge].
type Config struct {
	Log    *slog.Logger
	Dir    disks.Dir
	Build  builds.Build
	Memory *[]byte // holds the copy if there is no directory

	// As in silo.Config.
	AcceptSchemas []string
}

// Judge is the schema compatibility checker. It checks the build of an incarnation against the cluster's schemas, and keeps the
// silo's copy of them.
type Judge struct {
	Config
	checkedSerial atomic.Uint64 // the serial number of the newest record that the build was checked against
	registered    atomic.Bool   // Record.Enter has succeeded
	recordWritten atomic.Bool   // the ledger has replaced the record
	changed       chan struct{} // capacity 1: signals that the copy may be out of date

	applied atomic.Pointer[builds.Known] // the record at the position of this silo's replica of the ledger

	mu   sync.Mutex
	copy builds.Known
	file []byte // the encoding of copy
}

// New returns the Judge of an incarnation. It starts nothing.
func New(c Config) *Judge {
	return &Judge{Config: c, changed: make(chan struct{}, 1)}
}

// Kept returns the silo's copy of the cluster's schemas, and its encoding.
func (s *Judge) Kept() (builds.Known, []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.copy, s.file
}

// Ran returns a kind's schemas from the builds that have run, possibly with duplicates. They include the schemas of all builds
// that created the entries which the ledger has applied, or applies next. The silo's copy alone is not enough: it lags, and a new
// silo has none.
func (s *Judge) Ran(kind string) []schema.Kind {
	known, _ := s.Kept()
	all := known.Ran(kind)
	if applied := s.applied.Load(); applied != nil {
		all = append(all, applied.Ran(kind)...)
	}

	return all
}

// check returns an error if the build is incompatible with known. isCurrent means that known has the progress of each backfill,
// the background conversion of stored values to a new version. Otherwise a removed migration is left to a later check.
func (s *Judge) check(known builds.Known, isCurrent bool) error {
	s.checkedSerial.Store(max(s.checkedSerial.Load(), known.Serial))

	// Known.Judge compares the build with every schema that has run. Refused lists the incompatible differences.
	refused := known.Judge(s.Build, s.AcceptSchemas).Refused

	// others are the differences that no backfill can fix. They cause the build to be refused even if known is not current.
	others := slices.DeleteFunc(slices.Clone(refused), func(d schema.Difference) bool { return d.Class == schema.Unconverted })
	switch {
	case slices.ContainsFunc(others, func(d schema.Difference) bool { return d.Class == schema.Regroups }):
		return newIncompatibilityError(others, adviceRegroup)
	case slices.ContainsFunc(others, func(d schema.Difference) bool { return d.Class != schema.TooNew }):
		return newIncompatibilityError(others, adviceIncompatible)
	case len(others) > 0:
		return newIncompatibilityError(others, adviceTooNew)
	case len(refused) > 0 && isCurrent:
		return newIncompatibilityError(refused, adviceUnconverted)
	}

	return nil
}

// ByDirectory reads the copy in the data directory, and checks the build against it.
func (s *Judge) ByDirectory() error {
	known, file, err := s.readCopy()
	if err != nil {
		s.Log.Warn("this silo's copy of the cluster's schemas cannot be read, and is rebuilt from the ledger", "error", err)
		return nil
	}

	s.copy = known
	s.file = file
	return s.check(known, len(known.Stores) == 1) // the copy of a cluster's only silo is always current
}

// ByBackup checks the build against the ledger of a backup that is about to be restored.
func (s *Judge) ByBackup(ledger *commit.Ledger) error {
	known, err := builds.Read(ledger.Get)
	if err != nil {
		return fmt.Errorf("silo: bootstrapping a cluster from a backup: %w", err)
	}
	return s.check(withBackfillProgress(known, ledger), true)
}

const (
	// copyFile is the file in a data directory that holds the copy of the cluster's schemas.
	copyFile = "schemas.json"
	// maxCopyBytes is the maximum size of a copy that is read.
	maxCopyBytes = 256 << 20
)

// readCopy reads the silo's stored copy. It returns zero values if there is none.
func (s *Judge) readCopy() (known builds.Known, file []byte, err error) {
	file = *s.Memory
	if s.Dir.Path != "" {
		file, err = disk.Read(s.Dir.FS, s.Dir.Below(copyFile), maxCopyBytes)
		if errors.Is(err, fs.ErrNotExist) {
			return known, nil, nil
		}

		if err == nil {
			file, err = disk.WithoutSum(file, "\x00") // this file always has a checksum
		}
	}

	if err != nil || len(file) == 0 {
		return known, nil, err
	}

	known, err = builds.Decode(file)
	return known, file, err
}

// saveCopy replaces the silo's copy with known, unless the existing copy is newer.
func (s *Judge) saveCopy(known builds.Known) error {
	file := append(known.Encode(), '\n')
	s.mu.Lock()
	defer s.mu.Unlock()

	if known.Serial < s.copy.Serial || bytes.Equal(file, s.file) {
		return nil
	}

	if s.Dir.Path == "" {
		*s.Memory = file
	} else if err := disk.Replace(s.Dir.FS, s.Dir.Below(copyFile), disk.WithSum(slices.Clip(file))); err != nil {
		return fmt.Errorf("writing the copy of the cluster's schemas: %w", consensus.DiskError(s.Dir.Path, err))
	}

	s.copy = known
	s.file = file
	return nil
}

// NoteWrites is called with the writes of each transaction that ledger 0 commits, and with nil after the ledger has restored a
// snapshot. The ledger is locked during the call, so NoteWrites only sets signals: recordWritten for ByLedger, and changed for
// the background loop Record.Tend. Tend decodes all schemas each time it wakes, so changed is signalled only for data that is
// part of the copy: the record of builds, and the progress of the backfills.
func (s *Judge) NoteWrites(writes []commit.Write) {
	for i := range writes {
		switch key := &writes[i].Key; {
		case *key == builds.Key:
			s.recordWritten.Store(true)
			lifetime.Signal(s.changed)
		case key.State == wire.PlaceState && key.Grain.Kind() == backfill.RecordsKind:
			lifetime.Signal(s.changed)
		}
	}

	if writes == nil {
		s.recordWritten.Store(true)
		lifetime.Signal(s.changed)
	}
}

// ByLedger runs after each entry of ledger 0, and caches the record for [Judge.Ran]. Until the incarnation has registered, it
// also checks the build against each newer record. After an error, the next entry must not be applied.
func (s *Judge) ByLedger(ledger *commit.Ledger) error {
	if !s.recordWritten.Swap(false) {
		return nil
	}

	known, err := builds.Read(ledger.Get)
	if err == nil {
		s.applied.Store(&known)
	}

	if s.registered.Load() { // From then on, Record.Tend checks the build and reports any error.
		return nil
	}
	if err != nil || known.Serial <= s.checkedSerial.Load() { // the log is being replayed
		return err
	}

	return s.check(known, false)
}

// checkAlongside returns an error if this build writes data that the build of one of the given stores cannot read.
func (s *Judge) checkAlongside(ownStore *consensus.Store, known builds.Known, t *view.Table, stores []view.SiloID) error {
	for _, id := range stores {
		// Beside returns the reasons why this build cannot run alongside the last build of that store.
		if differences := known.Beside(id, t, s.Build, s.AcceptSchemas); len(differences) > 0 {
			m, _ := t.Member(id)
			e := newIncompatibilityError(differences, adviceMixedBuilds)
			e.Differences[len(differences)-1] += fmt.Sprintf(" (silo %s)", cmp.Or(m.Addr, ownStore.Where(string(id)), string(id)))
			return e
		}
	}

	return nil
}
