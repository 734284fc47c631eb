package consensus

import (
	"errors"
	"fmt"
	"io/fs"
)

// A silo hosts several Raft groups, each with its own log and members. The silo's Store is its identity in the first group.
// For each further group it has a part: another Store with the same id, in a subdirectory. A part has its own store.json,
// and shares the silo's lock and record of incarnations.

// Part opens or creates the part with that name. It lies in a subdirectory of the same name. The store must stay open while
// the part is used.
func (s *Store) Part(name string) (*Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if p := s.parts[name]; p != nil {
		return p, nil
	}

	p := &Store{on: s.on, id: s.id, incarnations: s.incarnations, unlock: func() error { return nil }}
	fresh := storeState{Format: storeFormat, StoreID: s.id}
	if s.dir == "" {
		p.state = fresh
	} else {
		p.dir = s.files().PathJoin(s.dir, name)
		if err := makeDir(s.files(), p.dir); err != nil {
			return nil, err
		}
		if err := p.load(fresh); err != nil {
			return nil, err
		}
		if p.state.StoreID != s.id {
			return nil, &Damaged{Dir: p.dir, Cause: fmt.Errorf("it belongs to store %s, not to %s", p.state.StoreID, s.id)}
		}
	}

	if s.parts == nil {
		s.parts = map[string]*Store{}
	}

	s.parts[name] = p
	return p, nil
}

// FoundPart makes a part a founder of its group, and returns the id of the group. Only a founder of the first group may call
// it. The founders need no promises here, because they have already agreed on the cluster. It may be called again.
func (s *Store) FoundPart(name string, founders []Server) (*Store, string, error) {
	first, founded := s.Founded()
	if !founded || len(first.Founders) == 0 {
		return nil, "", errors.New("consensus: only founders of the first group found another")
	}

	p, err := s.Part(name)
	if err != nil {
		return nil, "", err
	}

	id := PartOf(first.ClusterID, name)
	if own := p.now(); own.ClusterID == "" && own.Joining == "" {
		if err := p.change(func(st *storeState) { st.Founding = Founding{ClusterID: id, Founders: sorted(founders)} }); err != nil {
			return nil, "", err
		}
	}

	return p, id, nil
}

// PartOf is the id of another group of a cluster.
func PartOf(cluster, name string) string { return cluster + "/" + name }

// load reads the identity that is there, or saves a fresh one where there is neither one nor anything else.
func (s *Store) load(fresh storeState) error {
	state, err := readState(s.files(), s.dir)
	if err == nil {
		s.state = state
		return nil
	}

	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.empty(); err != nil {
		return err
	}

	return s.save(fresh)
}
