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

// This file chooses the server's data directory. Two branches may give one number to different fields, so they cannot share
// one. The server decides which directory fits: a silo refuses data that it would misread, before it touches any. dev remembers
// where each set of lock files has run, so a branch returns to its data without a failed start.
//
// A new directory is never a copy of another. So it is another cluster, in which each user has another principal. Browsers
// name their offline copies by the principal, and so keep one for each directory.

const (
	// dataDir is the first data directory. The others are data-2, data-3 and so on.
	dataDir = devDir + "/data"
	// usesFile has the uses as JSON. Without it dev may try more directories, but loses nothing.
	usesFile = devDir + "/data.json"
	// mostUses bounds that file.
	mostUses = 1000
)

// use says in which directory a set of lock files has run last.
type use struct {
	Locks string `json:"locks"` // their hash
	Dir   string `json:"dir"`   // relative to the module, with slashes
}

// uses returns the recorded uses, the latest first.
func (s *session) uses() (all []use) {
	if text, err := os.ReadFile(s.path(usesFile)); err != nil || json.Unmarshal(text, &all) != nil {
		return nil
	}
	return slices.DeleteFunc(all, func(u use) bool { return u.Dir != dataDir && !isLaterDataDir(u.Dir) })
}

func isLaterDataDir(dir string) bool {
	number, found := strings.CutPrefix(dir, dataDir+"-")
	return found && number != "" && strings.Trim(number, "0123456789") == ""
}

func (s *session) lockHash() string { return hex.EncodeToString(s.generated.locks.hash()) }

// recordUse notes that the present lock files run in dir.
func (s *session) recordUse(dir string) error {
	latest := use{Locks: s.lockHash(), Dir: dir}
	all := slices.Insert(slices.DeleteFunc(s.uses(), func(u use) bool { return u.Locks == latest.Locks }), 0, latest)
	text, err := json.Marshal(all[:min(len(all), mostUses)])
	if err != nil {
		return err
	}

	return os.WriteFile(s.path(usesFile), text, 0o600)
}

// dataDirs returns the directories to try, in order: that of the present lock files, the others from the latest on, and a new
// one.
func (s *session) dataDirs() []string {
	if s.emptied != "" {
		return []string{s.emptied}
	}

	uses := s.uses()
	locks := s.lockHash()
	var dirs []string
	add := func(dir string) {
		if !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}

	if at := slices.IndexFunc(uses, func(u use) bool { return u.Locks == locks }); at >= 0 {
		add(uses[at].Dir)
	}

	for _, u := range uses {
		add(u.Dir)
	}

	add(dataDir)
	entries, _ := os.ReadDir(s.path(devDir)) // the server reports a directory that cannot be read
	for _, entry := range entries {
		if dir := path.Join(devDir, entry.Name()); isLaterDataDir(dir) {
			add(dir)
		}
	}

	for n := 2; ; n++ {
		if dir := fmt.Sprint(dataDir, "-", n); !slices.Contains(dirs, dir) {
			return append(dirs, dir)
		}
	}
}

// startWithData starts program with the first data directory that it fits.
func (s *session) startWithData(ctx context.Context, program string) (err error) {
	for tried, dir := range s.dataDirs() {
		isNew := !exists(s.path(dir))
		if err := s.markIfUnused(dir); err != nil {
			return err
		}

		err = s.startServer(ctx, program, dir)
		if err == nil {
			s.announceData(dir, isNew, tried > 0)
			return nil
		}

		refusal, misfits := errors.AsType[*conflict](err)
		if !misfits {
			return err
		}
		refusal.lostLock = s.lostLock
		if tried == 0 && s.isOwnConflict(err) {
			return err
		}
		s.say("this build does not fit the data in %s, which stays as it is", filepath.FromSlash(dir))
	}
	return err
}

// isOwnConflict says whether the server has refused its data because of an edit that the user should reconsider, and not because
// of another branch: a lock file was deleted, or a migration was removed before its backfill had finished.
func (s *session) isOwnConflict(refusal error) bool {
	return s.lostLock || strings.Contains(refusal.Error(), "has no migration from it")
}

// announceData says which directory the server uses, unless that is the same as before.
func (s *session) announceData(dir string, isNew, afterMisfit bool) {
	switch shown := filepath.FromSlash(dir); {
	case afterMisfit && isNew:
		s.say("using the new, empty data directory %s. The other data was written with other lock files, such as those of another branch, "+
			"and returns with them", shown)
		if len(s.seed) == 0 {
			s.say("to fill each new directory, start dev with --seed")
		}
	case afterMisfit:
		s.say("using the data directory %s, which fits these lock files", shown)
	case dir != s.data:
		s.say("using the data directory %s", shown)
	}
}
