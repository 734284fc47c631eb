package backups

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster"
	"github.com/martinelli-go/martinelli/grains/files/seam"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// Package app runs Schedule.Run as a service on each silo that has the setting BACKUPS. At least once a minute it checks whether
// this silo is the one that backs up, and whether a backup is due. It then takes one, and deletes old ones. The silo calls
// Examine from other goroutines, to report health warnings in its status and metrics.

// Label is the label of the silos that have a schedule. It is also the name of their service, and of its health warnings.
const Label = "backups"

const (
	// checkInterval is how often a schedule checks the cluster, the directory and the clock. Each may change while it waits.
	checkInterval = time.Minute
	// takeOverAfter is how long the silo that backs up may be down before the next one does its job.
	takeOverAfter = 5 * time.Minute
	// minRetryDelay and maxRetryDelay bound the exponential backoff between attempts of a failing backup.
	minRetryDelay, maxRetryDelay = 2 * time.Second, 10 * time.Minute
)

// Schedule takes a backup whenever the newest one is older than Every.
type Schedule struct {
	Directory
	Every   time.Duration
	Keep    int                                     // how many scheduled backups are kept
	Operate func(context.Context) (Operator, error) // connects to this silo as an administrator
	Log     *slog.Logger

	// backupFailure and pruneFailure track whether the last backup, and the last deletion of old ones, have failed. Their method Note
	// records the result of an attempt, and Report raises a health warning while the failure lasts.
	backupFailure, pruneFailure wire.Failing

	othersDownSince time.Time // since when all silos with a schedule and a lower address have been down; only Run uses it

	mu   sync.Mutex
	last finishedBackup // zero while there is no backup, or another silo backs up
	due  time.Time      // zero while another silo backs up
}

// Run follows the schedule on the silo at addr, until ctx ends.
func (s *Schedule) Run(ctx context.Context, addr string) {
	s.scheduleNext(finishedBackup{})
	for delay := minRetryDelay; ; {
		wait, err := s.backUpIfDue(ctx, addr)
		switch {
		case ctx.Err() != nil:
			return
		case errors.Is(err, errBusy):
			wait = minRetryDelay
		case err != nil:
			s.Log.Error("a backup has failed, and will be retried after a delay", "error", err, "pause", delay)
			s.backupFailure.Note(err)
			wait = delay
			delay = backoff.Next(delay, maxRetryDelay)
		default:
			s.backupFailure.Note(nil)
			wait = min(wait, checkInterval)
			delay = minRetryDelay
		}

		if !backoff.Sleep(ctx, wait) {
			return
		}
	}
}

// backUpIfDue takes a backup if one is due and this silo is the one to take it. It returns how long the caller may wait.
func (s *Schedule) backUpIfDue(ctx context.Context, addr string) (time.Duration, error) {
	admin, err := s.Operate(ctx)
	if err != nil {
		return 0, err
	}
	defer admin.Close()

	report, err := admin.Inspect(ctx, cluster.Inspection{})
	if err != nil {
		return 0, err
	}

	if s.anotherBacksUp(report, addr) {
		s.standBy()
		return checkInterval, nil
	}

	all, err := s.list(scheduled, report.Cluster, time.Now()) // A backup dated in the future by a wrong clock would delay the next backup.
	if err != nil {
		return 0, err
	}

	var last finishedBackup
	if len(all) > 0 {
		last = all[0]
	}

	if wait := s.scheduleNext(last); wait > 0 {
		return wait, nil
	}

	err = s.withLock(func() error {
		if len(all) > s.Keep { // for example after Keep was lowered, which may be the only way to free space
			s.pruneFailure.Note(s.prune(scheduled, report.Cluster, last, s.Keep))
		}

		newest, err := s.take(ctx, admin, scheduled, cluster.BackupOptions{})
		switch {
		case errors.Is(err, cluster.ErrIncomplete), errors.Is(err, seam.ErrStorage):
			return s.takePartial(ctx, admin, report.Cluster, err)
		case errors.Is(err, cluster.ErrLostFile):
			s.Log.Warn("a backup was taken and verified, but lacks some files", "directory", newest.path, "error", err)
		case err != nil:
			return err
		default:
			s.Log.Info("a backup was taken and verified", "directory", newest.path)
		}

		last = newest
		s.pruneFailure.Note(errors.Join(s.prune(scheduled, report.Cluster, newest, s.Keep), s.prune(partial, report.Cluster, newest, 0)))
		return nil
	})

	return s.scheduleNext(last), err
}

// errPartial means that the newest backup lacks the data of a silo, or the bytes of all files.
var errPartial = errors.New("only a partial backup was taken")

// takePartial takes a partial backup (cluster.BackupOptions.Partial) after a complete one was refused, at most once in each
// interval. It deletes only earlier partial backups. It always returns an error, so that the complete backup stays due. The
// caller holds the directory's lock.
func (s *Schedule) takePartial(ctx context.Context, admin Operator, clusterID string, refusal error) error {
	earlier, err := s.list(partial, clusterID, time.Now())
	if err != nil {
		return err
	}

	if len(earlier) == 0 || time.Since(earlier[0].taken) >= s.Every {
		if err := os.RemoveAll(s.unfinished()); err != nil { // remove what the refused backup has left behind
			return err
		}

		options := cluster.BackupOptions{Partial: true, WithoutFiles: errors.Is(refusal, seam.ErrStorage)}
		newest, err := s.take(ctx, admin, partial, options)
		if errors.Is(err, seam.ErrStorage) && !options.WithoutFiles { // A silo and the storage are both down.
			return s.takePartial(ctx, admin, clusterID, errors.Join(refusal, err))
		}
		if err != nil {
			return err
		}

		s.Log.Warn("a partial backup was taken and verified", "directory", newest.path, "cause", refusal)
		s.pruneFailure.Note(s.prune(partial, clusterID, newest, 1))
	}

	return fmt.Errorf("%w: %w", errPartial, refusal)
}

// anotherBacksUp reports whether the backups are the job of a silo other than the one at addr. Only one silo takes them, because
// two backups at a time abort each other. Of the silos that have a schedule, it is the one with the lowest address. A silo that
// is down keeps the job for takeOverAfter, so that a restart does not scatter the backups.
func (s *Schedule) anotherBacksUp(r *cluster.Report, addr string) bool {
	before := slices.DeleteFunc(slices.Clone(r.Silos), func(other cluster.SiloReport) bool {
		_, hasSchedule := other.Labels[Label]
		return !hasSchedule || other.Addr >= addr || other.Log == cluster.LogNone // LogNone: its store is not a member of the cluster
	})
	if len(before) == 0 || slices.ContainsFunc(before, func(other cluster.SiloReport) bool { return other.State != "dead" }) {
		s.othersDownSince = time.Time{}
		return len(before) > 0
	}

	if s.othersDownSince.IsZero() {
		s.othersDownSince = time.Now()
	}

	return time.Since(s.othersDownSince) < takeOverAfter
}

// scheduleNext records the newest backup, which may be zero, and returns how long it is until the next is due.
func (s *Schedule) scheduleNext(last finishedBackup) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()

	switch now := time.Now(); {
	case !last.taken.IsZero():
		s.due = last.taken.Add(s.Every)
	case s.due.IsZero() || s.due.After(now):
		s.due = now
	}

	s.last = last
	return time.Until(s.due)
}

// standBy records that another silo takes the backups, so that Examine reports none as overdue here.
func (s *Schedule) standBy() {
	s.pruneFailure.Note(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = finishedBackup{}
	s.due = time.Time{}
}

// Examine reports the health warnings of the schedule, and the age of its newest backup. It does no disk I/O.
func (s *Schedule) Examine(f *wire.Findings) {
	warning := func(what, next string) wire.Trouble {
		return wire.Trouble{Area: wire.AreaService, Name: Label, What: what, Next: next}
	}
	if err := s.backupFailure.Err(); errors.Is(err, errFull) || errors.Is(err, syscall.ENOSPC) {
		s.backupFailure.Report(f, warning("the disk has no space for a backup", "Lower BACKUP_KEEP, free some space in BACKUPS, or enlarge its disk"))
	} else if errors.Is(err, errPartial) && errors.Is(err, seam.ErrStorage) {
		s.backupFailure.Report(f, warning("the last backup is partial, and has no files",
			"Repair the storage of Config.Files. The complete backups are kept meanwhile"))
	} else if errors.Is(err, errPartial) {
		s.backupFailure.Report(f,
			warning("the last backup is partial", "Start the silos that are down, or remove them. The complete backups are kept meanwhile"))
	} else {
		s.backupFailure.Report(f, warning("the last backup has failed",
			"Bring all silos up, and see that this one may write to BACKUPS. Its log has the cause"))
	}

	s.pruneFailure.Report(f, warning("old backups cannot be deleted", "See that the silo owns all that is in BACKUPS. It tries again after the next backup"))

	s.mu.Lock()
	defer s.mu.Unlock()

	if !s.due.IsZero() && time.Since(s.due) > s.Every/2 {
		overdue := warning("a backup is overdue", "See whether the disk of BACKUPS answers. If backups take so long, raise BACKUP_EVERY")
		overdue.Cause = fmt.Sprintf("it was due at %s", s.due.UTC().Format(time.RFC3339))
		f.Trouble(overdue)
	}

	if lost := s.last.files.Lost; len(lost) > 0 {
		lacking := warning("the last backup lacks files whose bytes are lost",
			"Upload them again, delete them, or copy their bytes from an earlier backup. The log names their keys. The next backup checks again")
		lacking.Count = len(lost)
		lacking.Cause = s.last.path + " lists their names in backup.json"
		f.Trouble(lacking)
	}

	if !s.last.taken.IsZero() {
		// Figure adds a metric.
		f.Figure("martinelli_backup_age_seconds", "The age of the newest scheduled backup, on the silo that takes them.", time.Since(s.last.taken).Seconds())
	}
}
