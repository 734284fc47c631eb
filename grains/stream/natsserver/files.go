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

// This file notices lost files of streams. NATS itself takes a missing file of messages for deleted messages. So while a
// server runs, trackFiles keeps a list of its files in DIR.files, beside the server's directory DIR. Before the next start,
// checkFiles looks for each listed file.
//
// NATS removes files too, and a crash may come before the list says so. Therefore each listed file has a hard link in
// DIR.links while the server runs. If only the link is left, the file is put back, and NATS drops again what it does not
// need. If both are gone, NATS has not removed the file, and the server does not start.

const (
	streamDirs = "jetstream/$G/streams/[^.]*" // a dot marks a stream that is being deleted
	// listEvery is how often the list of a running server is renewed.
	listEvery = 500 * time.Millisecond
	// listLag is the most by which a file of a server that has crashed is younger than the list.
	listLag = time.Minute
)

func listOf(dir string) string  { return dir + ".files" }
func linksOf(dir string) string { return dir + ".links" }

// streamDir returns the directory of the stream that a listed file belongs to.
func streamDir(name string) string { return strings.TrimSuffix(path.Dir(name), "/msgs") }

func linkTo(dir, name string) string {
	return filepath.Join(linksOf(dir), path.Base(streamDir(name))+"."+path.Base(name))
}

// matching returns the names below a server's directory that fit patterns for those of streams.
func matching(dir string, patterns ...string) (all []string) {
	for _, pattern := range patterns {
		found, _ := fs.Glob(os.DirFS(dir), streamDirs+pattern) // the patterns are right
		all = append(all, found...)
	}
	return all
}

func filesIn(dir string) []string { return matching(dir, "/meta.inf", "/meta.sum", "/msgs/*.blk") }

func writeList(dir string, names []string) error {
	b, err := json.Marshal(names)
	if err != nil {
		return err
	}

	draft := listOf(dir) + ".new"
	if err := os.WriteFile(draft, b, 0o600); err != nil {
		return err
	}
	if err := syncPath(draft, false); err != nil {
		return err
	}

	return os.Rename(draft, listOf(dir))
}

// trackFiles keeps the list of a server's files. Call what it returns when the server has stopped.
func (s *node) trackFiles(dir string) (stopped func()) {
	warn := func(err error) {
		s.at.Logger.Warn("the files of streams cannot be listed, so the next start may not notice one that is missing", slog.Any("error", err))
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)

		var before [2]string // a change may share its time with the one before it
		failed := false
		for tick := time.Tick(listEvery); ctx.Err() == nil; {
			if now := changesIn(dir); now != before[0] || now != before[1] {
				before = [2]string{now, before[0]}
				err := linkFiles(dir)
				if err != nil && !failed {
					warn(err)
				}

				failed = err != nil
			}

			_ = os.Chtimes(listOf(dir), time.Time{}, time.Now()) // see listLag
			select {
			case <-tick:
			case <-ctx.Done():
			}
		}
	}()

	return func() {
		cancel()
		<-done
		if err := renewList(dir, filesIn(dir), nil); err != nil {
			warn(err)
		}

		_ = os.Remove(linksOf(dir)) // unless an old list still needs links
	}
}

// awaitList waits until the list lacks the files that NATS has removed so far. A purge removes a file that it has emptied, and
// notes that nowhere. So a crash would bring its events back.
func awaitList(ctx context.Context, dir string) error {
	listed := func() (names []string) {
		b, _ := os.ReadFile(listOf(dir))
		_ = json.Unmarshal(b, &names) // a list that is missing or damaged names nothing
		return names
	}

	for _, name := range listed() {
		for !exists(filepath.Join(dir, name)) && slices.Contains(listed(), name) {
			if !backoff.Sleep(ctx, listEvery/10) {
				return fmt.Errorf("the list %s still has a removed file: %w", listOf(dir), ctx.Err())
			}
		}
	}

	return nil
}

// changesIn returns a text that changes when a file of a stream is made, replaced or removed.
func changesIn(dir string) string {
	var all []byte
	for _, name := range matching(dir, "", "/msgs") {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil {
			all = fmt.Appendln(all, name, info.ModTime().UnixNano())
		}
	}

	return string(all)
}

// linkFiles links and lists the files of a running server. The list never has a file without a link.
func linkFiles(dir string) (failed error) {
	if err := os.MkdirAll(linksOf(dir), 0o700); err != nil {
		return err
	}

	var names []string
	links := map[string]bool{}
	for _, name := range filesIn(dir) {
		switch err := relink(filepath.Join(dir, name), linkTo(dir, name)); {
		case err == nil:
			names, links[linkTo(dir, name)] = append(names, name), true
		case !errors.Is(err, fs.ErrNotExist):
			failed = err
		}
	}

	return errors.Join(failed, renewList(dir, names, links))
}

// renewList replaces the list, and removes the hard links that are not in links. If the list cannot be written, it is
// removed: the old one would name files that have expired, and their links would keep a full disk full.
func renewList(dir string, names []string, links map[string]bool) error {
	failed := writeList(dir, names)
	if failed != nil {
		if err := os.RemoveAll(listOf(dir)); err != nil {
			return errors.Join(failed, err)
		}
	}

	all, err := os.ReadDir(linksOf(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return failed
	}

	for _, e := range all {
		if link := filepath.Join(linksOf(dir), e.Name()); !links[link] {
			err = errors.Join(err, os.Remove(link))
		}
	}

	return errors.Join(failed, err)
}

// relink makes link a hard link to file, also if NATS has replaced the file since the last call.
func relink(file, link string) error {
	is, err := os.Stat(file)
	if err != nil {
		return err
	}
	if was, err := os.Stat(link); err == nil && os.SameFile(is, was) {
		return nil
	}
	if err := os.Link(file, link+".new"); err != nil {
		return err
	}

	return os.Rename(link+".new", link)
}

// checkFiles runs before a server starts in dir. It puts back listed files that have only their links left, or sets them
// aside. It returns an error if a listed file is lost, and otherwise removes the list and the links. alone says that no
// other server can supply events.
func (s *node) checkFiles(dir string, alone bool) error {
	var listed, missing, unfit []string
	if list, err := os.Stat(listOf(dir)); err == nil {
		written := list.ModTime()

		// A clean stop removes the links. So the server has probably crashed, and its files may be younger than the list.
		if exists(linksOf(dir)) {
			written = written.Add(listLag)
		}
		if b, err := os.ReadFile(listOf(dir)); err == nil && !writtenAfter(dir, written) {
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
		if !exists(linkTo(dir, name)) || alone && !exists(filepath.Join(dir, path.Dir(name))) {
			return fmt.Errorf("a file of the streams is missing: %w. Put it back, restore a backup, "+
				"or replace this silo if others have the events. To go on without what the file had, remove the list %s", err, listOf(dir))
		}

		if belongs(dir, name, listed, alone) {
			missing = append(missing, name)
		} else {
			unfit = append(unfit, name)
		}
	}

	if err := s.setAside(dir, unfit); err != nil {
		return fmt.Errorf("set aside files of the streams: %w", err)
	}

	for _, name := range missing {
		file := filepath.Join(dir, name)
		s.at.Logger.Warn("a file of the streams is missing after a crash, and is put back", slog.String("file", file))
		index := filepath.Join(dir, streamDir(name), "msgs", "index.db") // NATS makes it anew from the files
		if err := errors.Join(os.RemoveAll(index), os.Link(linkTo(dir, name), file), syncPath(filepath.Dir(file), true)); err != nil {
			return fmt.Errorf("put back a file of the streams: %w", err)
		}
	}

	return errors.Join(os.RemoveAll(listOf(dir)), os.RemoveAll(linksOf(dir)))
}

// setAside keeps files that have only their links left, and that NATS may have removed on purpose.
func (s *node) setAside(dir string, names []string) error {
	if len(names) == 0 {
		return nil
	}

	aside, err := os.MkdirTemp(filepath.Dir(dir), filepath.Base(dir)+".aside-")
	if err != nil {
		return err
	}

	for _, name := range names {
		link := linkTo(dir, name)
		if err := os.Link(link, filepath.Join(aside, filepath.Base(link))); err != nil {
			return err
		}
	}

	s.at.Logger.Warn("files of the streams are missing after a crash, and are set aside because they may not fit the others. "+
		"Keep them until you know that no event is lost",
		slog.Any("files", names), slog.String("directory", aside))

	return errors.Join(syncPath(aside, true), syncPath(filepath.Dir(dir), true))
}

// belongs says whether a listed file that is missing may be put back beside the files that its stream has now. It may not if
// the stream has just left this server, was emptied, or is being fetched anew. With several servers the newest file may not
// either: NATS cuts off the end of a copy that differs from the leader's.
func belongs(dir, name string, listed []string, alone bool) bool {
	all, err := os.ReadDir(filepath.Join(dir, path.Dir(name)))
	if err != nil {
		return false
	}

	number, isBlock := blockNumber(path.Base(name))

	// blocks: the directory has a block. old: one of them is in the list, so the stream was not begun anew. later: one has a
	// greater number than the missing file, which so was not the newest.
	blocks := false
	old := false
	later := false
	for _, e := range all {
		if n, ok := blockNumber(e.Name()); ok {
			blocks = true
			later = later || n > number
			old = old || slices.Contains(listed, path.Join(path.Dir(name), e.Name()))
		}
	}

	return !isBlock || !blocks || old && (later || alone)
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

// writtenAfter says whether a file in dir was changed after t. The list is then stale: a server of an earlier release has
// used the directory, and has left the list as it was.
func writtenAfter(dir string, t time.Time) (yes bool) {
	_ = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			info, err := e.Info()
			yes = yes || err == nil && info.ModTime().After(t)
		}
		return nil
	})

	return yes
}
