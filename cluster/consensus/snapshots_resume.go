package consensus

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"
)

// This file lets an interrupted transfer of a snapshot with files (see Checkpointer) resume where it stopped. The receiver links
// each complete file into fetchedDir, named by its size and checksum. Before each transfer the leader asks for those names, and
// leaves those files out. That also works for a later snapshot with the same files.

const (
	// fetchedDir is removed at startup, and once the replica has stored a snapshot at least as new as the one that was being
	// sent.
	fetchedDir = "fetched" + tmpSuffix
	// listFetchedVersion marks an InstallSnapshot request that only asks for the list of fetched files. It is a version that raft
	// would reject. The response's ID field holds the names, separated by spaces.
	listFetchedVersion raft.SnapshotVersion = -1
)

func (f sharedFile) contentKey() string { return fmt.Sprintf("%x-%x", f.Size, f.Sum) }

// omitFetched asks the other replica which files it has already fetched, and omits them from the transfer.
func (t *transport) omitFetched(id raft.ServerID, target raft.ServerAddress, args *raft.InstallSnapshotRequest, r *snapshotReader) error {
	var answer raft.InstallSnapshotResponse
	query := &raft.InstallSnapshotRequest{RPCHeader: args.RPCHeader, SnapshotVersion: listFetchedVersion}
	if err := t.NetworkTransport.InstallSnapshot(id, target, query, &answer, bytes.NewReader(nil)); err != nil {
		return err
	}

	fetched := slices.Sorted(strings.FieldsSeq(string(answer.ID)))
	files := r.meta.Files // each reader has its own copy of the list
	for i, f := range files {
		_, files[i].Omitted = slices.BinarySearch(fetched, f.contentKey())
	}

	// The receiver compares what arrives with this size: the state, and the files that are not omitted.
	args.Size = r.meta.Size + transferSize(files)
	return nil
}

// answerFetched answers a request if it asks for the fetched files, and reports whether it did.
func (t *transport) answerFetched(rpc raft.RPC) (handled bool) {
	if r, ok := rpc.Command.(*raft.InstallSnapshotRequest); !ok || r.SnapshotVersion != listFetchedVersion {
		return false
	}

	var answer raft.InstallSnapshotResponse
	if s := t.snapshots.Load(); s != nil {
		names, _ := s.fsys.List(s.path(fetchedDir)) // on an error, the files that are not listed are sent again
		answer.ID = []byte(strings.Join(names, " "))
	}

	rpc.Respond(&answer, nil)
	return true
}

// pruneFetched removes the fetched files that are not in files.
func (s *diskSnapshots) pruneFetched(files []sharedFile) error {
	if err := s.fsys.MkdirAll(s.path(fetchedDir), 0o755); err != nil {
		return err
	}

	used := map[string]bool{}
	for _, f := range files {
		used[f.contentKey()] = true
	}

	names, err := s.fsys.List(s.path(fetchedDir))
	for _, name := range names {
		if err == nil && !used[name] {
			err = s.fsys.Remove(s.path(fetchedDir, name))
		}
	}

	return err
}
