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

// A build is judged by the schemas of the cluster four times, each time before it could touch what they describe:
//
//  1. by the copy in its directory, or by the backup there, before anything is opened (here);
//  2. by the copies of other silos, before the logs and the variables are opened (exchange.go);
//  3. by each newer record that its replica of the ledger applies, which precedes all data of that schema (here);
//  4. by the newest record, when it enters itself there, before it joins (record.go).

// Misfit says that a build does not fit. Applications get it as a silo.WrongBuild, which describes the fields.
type Misfit struct {
	Kinds       []string
	Differences []string
	Advice      string
}

func (e *Misfit) Error() string {
	const most = 10
	told := e.Differences
	if len(told) > most {
		told = append(told[:most:most], fmt.Sprintf("and %d more", len(told)-most))
	}

	return fmt.Sprintf("silo: this build does not fit the cluster's data: %s. The data is unchanged. %s", strings.Join(told, "; "), e.Advice)
}

const (
	adviceGoBack = "Go back to the previous build. If grain_gen.lock was lost or edited, restore it and run go generate. " +
		"If nothing was ever stored of a kind, name it in Config.AcceptSchemas"
	adviceUnconverted = "Go back to the previous build, or put the migration back. " +
		"Remove it when siloctl says that the backfill has finished. If it says \"on use\", and no old value is left, name the kind in Config.AcceptSchemas"
	adviceGoForward = "Go back to the build that has written that version. If that build never served, name the kind in Config.AcceptSchemas"
	adviceRegroup   = "Keep //grain:group as it was. To place the grains anew, declare another kind, and move their states with siloctl export and import"
	adviceLinked    = "Go back to the previous build, and generate the code of all regions from one grain_gen.lock. " +
		"If this build is to replace that of the other region, name the kind in Config.AcceptSchemas"
	adviceBeside = "Stop all silos before you start this build, " +
		"or give each migration its way back (//grain:migrate back) and keep the numbers of replicas. Until then go back to the previous build"
)

func wrongBuild(all []schema.Difference, advice string) *Misfit {
	e := &Misfit{Advice: advice}
	for _, d := range all {
		e.Kinds, e.Differences = append(e.Kinds, d.Kind), append(e.Differences, d.Text)
	}

	slices.Sort(e.Kinds)
	e.Kinds = slices.Compact(e.Kinds)
	return e
}

// Config is what [Judge] depends on.
type Config struct {
	Log    *slog.Logger
	Dir    disks.Dir
	Build  builds.Build
	Memory *[]byte // holds the copy if there is no directory

	// As in silo.Config.
	AcceptSchemas []string
}

// Judge checks the build of an incarnation against the cluster's schemas, and keeps the silo's copy of them.
type Judge struct {
	Config
	judged  atomic.Uint64 // the serial number of the newest record that the build was judged by
	entered atomic.Bool   // Record.Enter has succeeded
	written atomic.Bool   // the ledger has replaced the record
	changed chan struct{} // one: the copy may be out of date

	applied atomic.Pointer[builds.Known] // the record at the position of this silo's replica of the ledger

	mu   sync.Mutex
	copy builds.Known
	file []byte // its encoding
}

// New returns the Judge of an incarnation. It starts nothing.
func New(c Config) *Judge {
	return &Judge{Config: c, changed: make(chan struct{}, 1)}
}

// Kept returns the copy, and its encoding.
func (s *Judge) Kept() (builds.Known, []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.copy, s.file
}

// Ran returns the schemas of a kind that have run, some of them twice. They include those of all builds that have made the
// entries which the ledger has applied, or applies next. The copy alone would not do: it lags, and a new silo has none.
func (s *Judge) Ran(kind string) []schema.Kind {
	known, _ := s.Kept()
	all := known.Ran(kind)
	if applied := s.applied.Load(); applied != nil {
		all = append(all, applied.Ran(kind)...)
	}

	return all
}

// judge refuses a build that does not fit. Current says that k knows how far each backfill has come. Otherwise a
// removed migration is left to a later judgement.
func (s *Judge) judge(k builds.Known, current bool) error {
	s.judged.Store(max(s.judged.Load(), k.Serial))
	refused := k.Judge(s.Build, s.AcceptSchemas).Refused

	// others are the differences that no backfill can mend. They refuse the build even if k is not current.
	others := slices.DeleteFunc(slices.Clone(refused), func(d schema.Difference) bool { return d.Class == schema.Unconverted })
	switch {
	case slices.ContainsFunc(others, func(d schema.Difference) bool { return d.Class == schema.Regroups }):
		return wrongBuild(others, adviceRegroup)
	case slices.ContainsFunc(others, func(d schema.Difference) bool { return d.Class != schema.TooNew }):
		return wrongBuild(others, adviceGoBack)
	case len(others) > 0:
		return wrongBuild(others, adviceGoForward)
	case len(refused) > 0 && current:
		return wrongBuild(refused, adviceUnconverted)
	}

	return nil
}

// ByDirectory reads the copy in the directory, and judges by that.
func (s *Judge) ByDirectory() error {
	k, file, err := s.readCopy()
	if err != nil {
		s.Log.Warn("this silo's copy of the cluster's schemas cannot be read, and is made again from the ledger", "error", err)
		return nil
	}

	s.copy = k
	s.file = file
	return s.judge(k, len(k.Stores) == 1) // alone, it has missed nothing
}

// ByBackup judges by the ledger of a backup that is to be restored.
func (s *Judge) ByBackup(ledger *commit.Ledger) error {
	k, err := builds.Read(ledger.Get)
	if err != nil {
		return fmt.Errorf("silo: founding a cluster from a backup: %w", err)
	}
	return s.judge(withConverted(k, ledger), true)
}

const (
	// copyFile is where a data directory has its copy of the cluster's schemas.
	copyFile = "schemas.json"
	// copyLimit bounds what is read as a copy.
	copyLimit = 256 << 20
)

// readCopy returns nothing if there is no copy.
func (s *Judge) readCopy() (k builds.Known, file []byte, err error) {
	file = *s.Memory
	if s.Dir.Path != "" {
		file, err = disk.Read(s.Dir.FS, s.Dir.Below(copyFile), copyLimit)
		if errors.Is(err, fs.ErrNotExist) {
			return k, nil, nil
		}

		if err == nil {
			file, err = disk.WithoutSum(file, "\x00") // it always has a checksum
		}
	}

	if err != nil || len(file) == 0 {
		return k, nil, err
	}

	k, err = builds.Decode(file)
	return k, file, err
}

// keepCopy replaces the copy, unless that is newer.
func (s *Judge) keepCopy(k builds.Known) error {
	file := append(k.Encode(), '\n')
	s.mu.Lock()
	defer s.mu.Unlock()

	if k.Serial < s.copy.Serial || bytes.Equal(file, s.file) {
		return nil
	}

	if s.Dir.Path == "" {
		*s.Memory = file
	} else if err := disk.Replace(s.Dir.FS, s.Dir.Below(copyFile), disk.WithSum(slices.Clip(file))); err != nil {
		return fmt.Errorf("writing the copy of the cluster's schemas: %w", consensus.DiskError(s.Dir.Path, err))
	}

	s.copy = k
	s.file = file
	return nil
}

// NoteWrites hears of each decision of ledger 0, and of a restore by nil. The ledger is locked meanwhile, so it only sets
// signals: written for ByLedger, and changed for Record.Tend. Tend decodes all schemas each time, so only what the copy
// has sets changed: the record of builds, and the progress of the backfills.
func (s *Judge) NoteWrites(writes []commit.Write) {
	for i := range writes {
		switch key := &writes[i].Key; {
		case *key == builds.Key:
			s.written.Store(true)
			lifetime.Signal(s.changed)
		case key.State == wire.PlaceState && key.Grain.Kind() == backfill.RecordsKind:
			lifetime.Signal(s.changed)
		}
	}

	if writes == nil {
		s.written.Store(true)
		lifetime.Signal(s.changed)
	}
}

// ByLedger runs after each entry of ledger 0, and keeps the record for [Judge.Ran]. Until the incarnation has entered the record,
// it also judges by each newer one. After an error the next entry must not be applied.
func (s *Judge) ByLedger(ledger *commit.Ledger) error {
	if !s.written.Swap(false) {
		return nil
	}

	k, err := builds.Read(ledger.Get)
	if err == nil {
		s.applied.Store(&k)
	}

	if s.entered.Load() { // Record.Tend judges from then on, and reports the error.
		return nil
	}
	if err != nil || k.Serial <= s.judged.Load() { // the log is replayed
		return err
	}

	return s.judge(k, false)
}

// judgeBeside refuses a build that writes what the builds of some stores cannot read.
func (s *Judge) judgeBeside(own *consensus.Store, k builds.Known, t *view.Table, stores []view.SiloID) error {
	for _, id := range stores {
		if all := k.Beside(id, t, s.Build, s.AcceptSchemas); len(all) > 0 {
			m, _ := t.Member(id)
			e := wrongBuild(all, adviceBeside)
			e.Differences[len(all)-1] += fmt.Sprintf(" (silo %s)", cmp.Or(m.Addr, own.Where(string(id)), string(id)))
			return e
		}
	}

	return nil
}
