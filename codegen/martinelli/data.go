package main

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// This file chooses the server's data directory. Two git branches may assign the same number to different fields, so they cannot
// share a directory. The server decides which directory is compatible: a silo refuses data that it would misread, before it
// modifies any. dev remembers where each set of lock files (grain_gen.lock, which record those numbers) has run, so a branch
// returns to its data without a failed start.
//
// A new directory is never a copy of another. So it is a different cluster, in which each user has a different principal.
// Browsers name their local databases after the principal, and so keep one for each directory.

const (
	// dataDir is the first data directory. The others are data-2, data-3 and so on.
	dataDir = devDir + "/data"
	// dirRecordsFile holds the dirRecords as JSON. Without it dev may have to try more directories, but no data is lost.
	dirRecordsFile = devDir + "/data.json"
	// maxDirRecords limits the number of records in that file.
	maxDirRecords = 1000
)

// dirRecord records the directory in which a set of lock files last ran.
type dirRecord struct {
	Locks string `json:"locks"` // the hash of the lock files
	Dir   string `json:"dir"`   // relative to the module, with slashes
}

// dirRecords returns the saved records, most recent first.
func (s *session) dirRecords() (all []dirRecord) {
	if text, err := os.ReadFile(s.path(dirRecordsFile)); err != nil || json.Unmarshal(text, &all) != nil {
		return nil
	}
	return slices.DeleteFunc(all, func(u dirRecord) bool { return u.Dir != dataDir && !isNumberedDataDir(u.Dir) })
}

func isNumberedDataDir(dir string) bool {
	number, found := strings.CutPrefix(dir, dataDir+"-")
	return found && number != "" && strings.Trim(number, "0123456789") == ""
}

func (s *session) lockHash() string { return hex.EncodeToString(s.generated.locks.hash()) }

// recordDataDir records that the current lock files run in dir.
func (s *session) recordDataDir(dir string) error {
	latest := dirRecord{Locks: s.lockHash(), Dir: dir}
	all := slices.Insert(slices.DeleteFunc(s.dirRecords(), func(u dirRecord) bool { return u.Locks == latest.Locks }), 0, latest)
	text, err := json.Marshal(all[:min(len(all), maxDirRecords)])
	if err != nil {
		return err
	}

	return os.WriteFile(s.path(dirRecordsFile), text, 0o600)
}

// dataDirs returns the directories to try, in order: the directory of the current lock files, the others starting with the most
// recently used, and a new one.
func (s *session) dataDirs() []string {
	if s.resetDir != "" {
		return []string{s.resetDir}
	}

	records := s.dirRecords()
	locks := s.lockHash()
	var dirs []string
	add := func(dir string) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}

	if i := slices.IndexFunc(records, func(u dirRecord) bool { return u.Locks == locks }); i >= 0 {
		add(records[i].Dir)
	}

	for _, u := range records {
		add(u.Dir)
	}

	add(dataDir)
	entries, _ := os.ReadDir(s.path(devDir)) // the server reports a directory that cannot be read
	for _, entry := range entries {
		if dir := path.Join(devDir, entry.Name()); isNumberedDataDir(dir) {
			add(dir)
		}
	}

	for n := 2; ; n++ {
		if dir := fmt.Sprint(dataDir, "-", n); !slices.Contains(dirs, dir) {
			return append(dirs, dir)
		}
	}
}

// startWithData starts program with the first data directory that it is compatible with.
func (s *session) startWithData(ctx context.Context, program string) (err error) {
	for attempt, dir := range s.dataDirs() {
		isNew := !exists(s.path(dir))
		if err := s.markIfUnused(dir); err != nil {
			return err
		}

		err = s.startServer(ctx, program, dir)
		if err == nil {
			s.announceData(dir, isNew, attempt > 0)
			return nil
		}

		refusal, isConflict := errors.AsType[*conflict](err)
		if !isConflict {
			return err
		}
		refusal.lockRecreated = s.lockRecreated
		if attempt == 0 && s.isCausedByEdit(err) {
			return err
		}
		s.logf("this build does not fit the data in %s, which stays as it is", filepath.FromSlash(dir))
	}
	return err
}

// isCausedByEdit reports whether the server has refused its data because of an edit that the user should reconsider, and not
// because of another branch: a lock file was deleted, or a migration was removed before all stored values had been converted.
func (s *session) isCausedByEdit(refusal error) bool {
	return s.lockRecreated || strings.Contains(refusal.Error(), "has no migration from it")
}

// announceData prints which directory the server uses, unless that is the same as before.
func (s *session) announceData(dir string, isNew, afterConflict bool) {
	switch displayPath := filepath.FromSlash(dir); {
	case afterConflict && isNew:
		s.logf("using the new, empty data directory %s. The other data was written with other lock files, such as those of another branch, "+
			"and returns with them", displayPath)
		if len(s.seed) == 0 {
			s.logf("to fill each new directory, start dev with --seed")
		}
	case afterConflict:
		s.logf("using the data directory %s, which fits these lock files", displayPath)
	case dir != s.data:
		s.logf("using the data directory %s", displayPath)
	}
}
