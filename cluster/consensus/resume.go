package consensus

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// A replica links each file that it has received whole into fetchedDir, under its size and checksum. The leader asks for these
// before a transfer, and leaves them out. That holds for a later snapshot too, as far as it has the same files.

const (
	// fetchedDir goes at a start, and with a snapshot that is not before the one that was sent.
	fetchedDir = "fetched" + unfinished
	// askFetched is the version of a snapshot that is only that question. Raft would refuse it. The answer has the names, with
	// spaces between them, in place of an ID.
	askFetched raft.SnapshotVersion = -1
)

func (f sharedFile) content() string { return fmt.Sprintf("%x-%x", f.Size, f.Sum) }

// resume has a transfer leave out what the other replica has.
func (t *transport) resume(id raft.ServerID, at raft.ServerAddress, args *raft.InstallSnapshotRequest, r *snapshotReader) error {
	var answer raft.InstallSnapshotResponse
	question := &raft.InstallSnapshotRequest{RPCHeader: args.RPCHeader, SnapshotVersion: askFetched}
	if err := t.NetworkTransport.InstallSnapshot(id, at, question, &answer, bytes.NewReader(nil)); err != nil {
		return err
	}
	fetched := slices.Sorted(strings.FieldsSeq(string(answer.ID)))
	files := r.about.Files // the reader's own
	for i, f := range files {
		_, files[i].Omitted = slices.BinarySearch(fetched, f.content())
	}
	args.Size = r.about.Size + sentSize(files)
	return nil
}

// answerFetched answers a request if it is that question.
func (t *transport) answerFetched(rpc raft.RPC) (is bool) {
	if r, ok := rpc.Command.(*raft.InstallSnapshotRequest); !ok || r.SnapshotVersion != askFetched {
		return false
	}
	var answer raft.InstallSnapshotResponse
	if s := t.snapshots.Load(); s != nil {
		names, _ := s.on.List(s.path(fetchedDir)) // what is not named is sent
		answer.ID = []byte(strings.Join(names, " "))
	}
	rpc.Respond(&answer, nil)
	return true
}

// keepFetched removes the fetched files that a transfer has no use for.
func (s *diskSnapshots) keepFetched(files []sharedFile) error {
	if err := s.on.MkdirAll(s.path(fetchedDir), 0o755); err != nil {
		return err
	}
	used := map[string]bool{}
	for _, f := range files {
		used[f.content()] = true
	}
	names, err := s.on.List(s.path(fetchedDir))
	for _, name := range names {
		if err == nil && !used[name] {
			err = s.on.Remove(s.path(fetchedDir, name))
		}
	}
	return err
}
