package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
)

// A group may have replicas on only some of a cluster's silos, and move them: see [Config.Returns]. A store that was removed from
// such a group keeps its log, its term and its vote, and resumes from them when it is added again. If it started from scratch, a
// replica that missed the removal could win its vote, and become a second leader.
//
// A sub-store, which the API calls a part, is a store's identity in one additional Raft group, in a subdirectory (store_part.go).

// KeptPart is like Part, for a group whose replicas move among the silos. The store records that it has the sub-store, and KeptPart
// returns *Damaged if the sub-store is later lost.
func (s *Store) KeptPart(name string) (*Store, error) {
	if s.Keeps(name) && s.dir != "" {
		dir := s.files().PathJoin(s.dir, name)
		if _, err := readState(s.files(), dir); errors.Is(err, fs.ErrNotExist) {
			return nil, &Damaged{Dir: s.dir, Cause: fmt.Errorf("%s is lost: what this store acknowledged there and whom it voted for is not known", name)}
		}
	}

	p, err := s.Part(name)
	if err != nil || s.Keeps(name) {
		return p, err
	}

	return p, s.update(func(st *storeState) { st.Parts = append(slices.Clip(st.Parts), name) })
}

// Keeps reports whether KeptPart has created the named sub-store.
func (s *Store) Keeps(name string) bool { return slices.Contains(s.currentState().Parts, name) }

// Recall prepares a sub-store to be opened as a replica of a group whose leader has added it, for the first time or again. version is
// a Members.Version that lists the store; earlier removals are ignored. The sub-store must not be open.
func (s *Store) Recall(group string, version uint64) error {
	if own := s.Cluster(); own != "" && own != group {
		return &Damaged{Dir: s.dir, Cause: fmt.Errorf("it belongs to cluster %q, not to %q", own, group)}
	}

	return s.update(func(st *storeState) {
		if len(st.Founders) == 0 {
			st.Joining = group
		}
		st.Removed = false
		st.JoinedAt = max(st.JoinedAt, version)
	})
}
