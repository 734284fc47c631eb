package consensus

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// This file lets a broken transfer of a snapshot with files go on where it stopped. The receiver links each complete file
// into fetchedDir, named by its size and checksum. Before each transfer the leader asks for those names, and leaves those
// files out. That also works for a later snapshot with the same files.

const (
	// fetchedDir is removed at a start, and once the replica has stored a snapshot at least as new as the one that was being
	// sent.
	fetchedDir = "fetched" + unfinished
	// askFetched marks an InstallSnapshot request that only asks for the fetched files. It is a version that raft would
	// refuse. The answer's ID field has the names, separated by spaces.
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

	// The receiver compares what arrives with this size: the state, and the files that are not omitted.
	args.Size = r.about.Size + sentSize(files)
	return nil
}

// answerFetched answers a request if it asks for the fetched files, and says whether it did.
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
