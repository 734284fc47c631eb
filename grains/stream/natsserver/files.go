package natsserver

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// This file detects lost stream files. NATS itself treats the messages of a missing file as deleted. So while a server runs,
// trackFiles keeps a list of its files in DIR.files, next to the server's directory DIR. Before the next start, checkFiles looks
// for each listed file.
//
// NATS removes files too, and a crash may happen before the list reflects that. Therefore each listed file has a hard link in
// DIR.links while the server runs. If only the link is left, the file is restored, and NATS again drops what it does not need. If
// both are gone, it was not NATS that removed the file, and the server does not start.

const (
	streamDirs = "jetstream/$G/streams/[^.]*" // a leading "." marks a stream that is being deleted
	// listInterval is how often the file list of a running server is updated.
	listInterval = 500 * time.Millisecond
	// maxListLag is the maximum time by which a file of a crashed server can be newer than the list.
	maxListLag = time.Minute
)

func listPath(dir string) string { return dir + ".files" }
func linksDir(dir string) string { return dir + ".links" }

// streamDir returns the directory of the stream that a listed file belongs to.
func streamDir(name string) string { return strings.TrimSuffix(path.Dir(name), "/msgs") }

func linkPath(dir, name string) string {
	return filepath.Join(linksDir(dir), path.Base(streamDir(name))+"."+path.Base(name))
}

// globStreams returns the paths, relative to a server's directory, that match the patterns within the directories of its streams.
func globStreams(dir string, patterns ...string) (names []string) {
	for _, pattern := range patterns {
		found, _ := fs.Glob(os.DirFS(dir), streamDirs+pattern) // the patterns are valid
		names = append(names, found...)
	}
	return names
}

func filesIn(dir string) []string { return globStreams(dir, "/meta.inf", "/meta.sum", "/msgs/*.blk") }

func writeList(dir string, names []string) error {
	b, err := json.Marshal(names)
	if err != nil {
		return err
	}

	tempFile := listPath(dir) + ".new"
	if err := os.WriteFile(tempFile, b, 0o600); err != nil {
		return err
	}
	if err := syncPath(tempFile, false); err != nil {
		return err
	}

	return os.Rename(tempFile, listPath(dir))
}

// trackFiles maintains the list of a server's files. Call the returned function when the server has stopped.
func (s *supervisor) trackFiles(dir string) (stopped func()) {
	warn := func(err error) {
		s.site.Logger.Warn("the files of streams cannot be listed, so the next start may not notice one that is missing", slog.Any("error", err))
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)

		var previous [2]string // the last two fingerprints, because a change may have the same modification time as the one before it
		failed := false
		for tick := time.Tick(listInterval); ctx.Err() == nil; {
			if current := fingerprint(dir); current != previous[0] || current != previous[1] {
				previous = [2]string{current, previous[0]}
				err := linkFiles(dir)
				if err != nil && !failed {
					warn(err)
				}

				failed = err != nil
			}

			_ = os.Chtimes(listPath(dir), time.Time{}, time.Now()) // see maxListLag
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	}()

	return func() {
		cancel()
		<-done
		if err := replaceFileList(dir, filesIn(dir), nil); err != nil {
			warn(err)
		}

		_ = os.Remove(linksDir(dir)) // unless an old list still needs links
	}
}

// awaitFileListUpdate waits until the list no longer contains the files that NATS has removed so far. A purge (the deletion of a
// key's events) removes a file that it has emptied, and records that nowhere. So after a crash the file would be restored, with
// its events.
func awaitFileListUpdate(ctx context.Context, dir string) error {
	listed := func() (names []string) {
		b, _ := os.ReadFile(listPath(dir))
		_ = json.Unmarshal(b, &names) // a list that is missing or damaged names nothing
		return names
	}

	for _, name := range listed() {
		for !exists(filepath.Join(dir, name)) && slices.Contains(listed(), name) {
			if !backoff.Sleep(ctx, listInterval/10) {
				return fmt.Errorf("the list %s still has a removed file: %w", listPath(dir), ctx.Err())
			}
		}
	}

	return nil
}

// fingerprint returns a string that changes when a file of a stream is created, replaced or removed.
func fingerprint(dir string) string {
	var buf []byte
	for _, name := range globStreams(dir, "", "/msgs") {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			buf = fmt.Appendln(buf, name, info.ModTime().UnixNano())
		}
	}

	return string(buf)
}

// linkFiles links and lists the files of a running server. The list never has a file without a link.
func linkFiles(dir string) (linkErr error) {
	if err := os.MkdirAll(linksDir(dir), 0o700); err != nil {
		return err
	}

	var names []string
	links := map[string]bool{}
	for _, name := range filesIn(dir) {
		switch err := relink(filepath.Join(dir, name), linkPath(dir, name)); {
		case err == nil:
			names, links[linkPath(dir, name)] = append(names, name), true
		case !errors.Is(err, fs.ErrNotExist):
			linkErr = err
		}
	}

	return errors.Join(linkErr, replaceFileList(dir, names, links))
}

// replaceFileList replaces the list, and removes the hard links that are not in links. If the list cannot be written, it is
// removed: the old one would name files that have expired, and their links would keep a full disk full.
func replaceFileList(dir string, names []string, links map[string]bool) error {
	writeErr := writeList(dir, names)
	if writeErr != nil {
		if err := os.RemoveAll(listPath(dir)); err != nil {
			return errors.Join(writeErr, err)
		}
	}

	entries, err := os.ReadDir(linksDir(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return writeErr
	}

	for _, e := range entries {
		if link := filepath.Join(linksDir(dir), e.Name()); !links[link] {
			err = errors.Join(err, os.Remove(link))
		}
	}

	return errors.Join(writeErr, err)
}

// relink makes link a hard link to file, even if NATS has replaced the file since the last call.
func relink(file, link string) error {
	fileInfo, err := os.Stat(file)
	if err != nil {
		return err
	}
	if linkInfo, err := os.Stat(link); err == nil && os.SameFile(fileInfo, linkInfo) {
		return nil
	}
	if err := os.Link(file, link+".new"); err != nil {
		return err
	}

	return os.Rename(link+".new", link)
}

// checkFiles runs before a server starts in dir. It restores listed files of which only the links are left, or quarantines them.
// It returns an error if a listed file is lost, and otherwise removes the list and the links. standalone means that no other
// server can supply events.
func (s *supervisor) checkFiles(dir string, standalone bool) error {
	var listed, missing, inconsistent []string
	if list, err := os.Stat(listPath(dir)); err == nil {
		writtenAt := list.ModTime()

		// A clean shutdown removes the links. So the server has probably crashed, and its files may be newer than the list.
		if exists(linksDir(dir)) {
			writtenAt = writtenAt.Add(maxListLag)
		}
		if b, err := os.ReadFile(listPath(dir)); err == nil && !writtenAfter(dir, writtenAt) {
			_ = json.Unmarshal(b, &listed) // a list that is damaged names nothing
		}
	}

	for _, name := range listed {
		_, err := os.Stat(filepath.Join(dir, name))
		if err == nil {
			continue
		}

		// The file is lost if its link is gone too. If its whole directory is gone, only another server could supply the
		// stream.
		if !exists(linkPath(dir, name)) || standalone && !exists(filepath.Join(dir, path.Dir(name))) {
			return fmt.Errorf("a stream storage file is missing: %w. Put it back, restore a backup, "+
				"or replace this silo if others have the events. To continue without the file's contents, remove the list %s", err, listPath(dir))
		}

		if canRestore(dir, name, listed, standalone) {
			missing = append(missing, name)
		} else {
			inconsistent = append(inconsistent, name)
		}
	}

	if err := s.quarantine(dir, inconsistent); err != nil {
		return fmt.Errorf("quarantine stream storage files: %w", err)
	}

	for _, name := range missing {
		file := filepath.Join(dir, name)
		s.site.Logger.Warn("restoring a stream storage file that is missing after a crash", slog.String("file", file))
		index := filepath.Join(dir, streamDir(name), "msgs", "index.db") // NATS rebuilds it from the files
		if err := errors.Join(os.RemoveAll(index), os.Link(linkPath(dir, name), file), syncPath(filepath.Dir(file), true)); err != nil {
			return fmt.Errorf("restore a stream storage file: %w", err)
		}
	}

	return errors.Join(os.RemoveAll(listPath(dir)), os.RemoveAll(linksDir(dir)))
}

// quarantine moves to a separate directory the files of which only the links are left, and which NATS may have removed on purpose.
func (s *supervisor) quarantine(dir string, names []string) error {
	if len(names) == 0 {
		return nil
	}

	quarantineDir, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".aside-")
	if err != nil {
		return err
	}

	for _, name := range names {
		link := linkPath(dir, name)
		if err := os.Link(link, filepath.Join(quarantineDir, filepath.Base(link))); err != nil {
			return err
		}
	}

	s.site.Logger.Warn("stream storage files are missing after a crash. Their copies were quarantined, because they may be inconsistent "+
		"with the other files. Keep them until you are sure that no events were lost",
		slog.Any("files", names), slog.String("directory", quarantineDir))

	return errors.Join(syncPath(quarantineDir, true), syncPath(filepath.Dir(dir), true))
}

// canRestore reports whether a missing listed file may be restored next to the files that its stream has now. It may not if the
// stream has just left this server, was emptied, or is being fetched from scratch. With several servers the newest file may not
// be restored either: NATS truncates a replica that differs from the leader's.
func canRestore(dir, name string, listed []string, standalone bool) bool {
	entries, err := os.ReadDir(filepath.Join(dir, path.Dir(name)))
	if err != nil {
		return false
	}

	number, isBlock := blockNumber(path.Base(name))

	// hasBlocks: the directory has a block file. hasListed: one of those files is in the list, so the stream was not recreated.
	// hasLater: one has a greater number than the missing file, which therefore was not the newest.
	hasBlocks := false
	hasListed := false
	hasLater := false
	for _, e := range entries {
		if n, ok := blockNumber(e.Name()); ok {
			hasBlocks = true
			hasLater = hasLater || n > number
			hasListed = hasListed || slices.Contains(listed, path.Join(path.Dir(name), e.Name()))
		}
	}

	return !isBlock || !hasBlocks || hasListed && (hasLater || standalone)
}

func blockNumber(file string) (n int, ok bool) {
	text, ok := strings.CutSuffix(file, ".blk")
	n, err := strconv.Atoi(text)
	return n, ok && err == nil
}

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}

// writtenAfter reports whether a file in dir was changed after t. The list is then stale: a server of an earlier release has
// used the directory, and has left the list as it was.
func writtenAfter(dir string, t time.Time) (changed bool) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			info, err := e.Info()
			changed = changed || err == nil && info.ModTime().After(t)
		}
		return nil
	})

	return changed
}
