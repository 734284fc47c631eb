package consensus

import (
	"errors"
	"fmt"
	"io/fs"
)

// A silo hosts several Raft groups, each with its own log and members. The silo's Store is its identity in the first group. For
// each additional group it has a sub-store, which the API calls a part: another Store with the same id, in a subdirectory. A
// sub-store has its own store.json, and shares the silo's lock and record of incarnations.

// Part opens or creates the sub-store with the given name, in a subdirectory of the same name. The store must stay open while the
// sub-store is in use.
func (s *Store) Part(name string) (*Store, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if p := s.parts[name]; p != nil {
		return p, nil
	}

	p := &Store{fsys: s.fsys, id: s.id, incarnations: s.incarnations, unlock: func() error { return nil }}
	initial := storeState{Format: storeFormat, StoreID: s.id}
	if s.dir == "" {
		p.state = initial
	} else {
		p.dir = s.files().PathJoin(s.dir, name)
		if err := makeDir(s.files(), p.dir); err != nil {
			return nil, err
		}
		if err := p.load(initial); err != nil {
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

// FoundPart bootstraps the named sub-store as an initial member of its group, and returns the sub-store and the id of the group.
// Only an initial member of the first group may call it. The members need no promises here, because they have already agreed on
// the cluster. It may be called repeatedly.
func (s *Store) FoundPart(name string, members []Server) (*Store, string, error) {
	first, bootstrapped := s.Founded()
	if !bootstrapped || len(first.Founders) == 0 {
		return nil, "", errors.New("consensus: only initial members of the first group can bootstrap another")
	}

	p, err := s.Part(name)
	if err != nil {
		return nil, "", err
	}

	id := PartOf(first.ClusterID, name)
	if own := p.currentState(); own.ClusterID == "" && own.Joining == "" {
		if err := p.update(func(st *storeState) { st.Founding = Founding{ClusterID: id, Founders: sortedByID(members)} }); err != nil {
			return nil, "", err
		}
	}

	return p, id, nil
}

// PartOf returns the id of the additional group with the given name in a cluster.
func PartOf(cluster, name string) string { return cluster + "/" + name }

// load reads the store's identity from its directory. If the directory has neither an identity nor any data, it saves initial as
// the state.
func (s *Store) load(initial storeState) error {
	state, err := readState(s.files(), s.dir)
	if err == nil {
		s.state = state
		return nil
	}

	if !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := s.checkEmpty(); err != nil {
		return err
	}

	return s.save(initial)
}
