package state

import (
	"context"
	"iter"
	"slices"
	"strconv"
	"sync"

	"github.com/martinelli-go/martinelli/grains"
)

// Memory keeps states in the memory of one process: for tests, and for data that may be lost. Silos in one process can share it.
// Its zero value is ready for use.
type Memory struct {
	mu          sync.Mutex
	tokens      map[grains.ID]uint64
	records     map[Entry]Record
	lastVersion uint64
}

// Load implements [Provider].
func (m *Memory) Load(_ context.Context, owner Owner, fields []Field) ([]Record, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	if owner.Token < m.tokens[owner.Grain] {
		return nil, ErrFenced
	}

	if m.tokens == nil {
		m.tokens = map[grains.ID]uint64{}
		m.records = map[Entry]Record{}
	}

	m.tokens[owner.Grain] = owner.Token
	records := make([]Record, len(fields))
	for i, f := range fields {
		records[i] = m.records[Entry{owner.Grain, f.Number}]
		records[i].Value = slices.Clone(records[i].Value)
	}

	return records, nil
}

// Save implements [Provider].
func (m *Memory) Save(_ context.Context, owner Owner, f Field, r Record) (string, error) {
	m.mu.Lock()
	defer m.mu.Unlock()

	entry := Entry{owner.Grain, f.Number}
	switch {
	case owner.Token < m.tokens[owner.Grain]:
		return "", ErrFenced
	case r.Version != m.records[entry].Version:
		return "", ErrChanged
	case r.Value == nil:
		delete(m.records, entry)
		return "", nil
	}

	if m.records == nil {
		m.tokens = map[grains.ID]uint64{}
		m.records = map[Entry]Record{}
	}

	m.lastVersion++
	version := strconv.FormatUint(m.lastVersion, 10)
	m.records[entry] = Record{Version: version, Value: append([]byte{}, r.Value...)}

	return version, nil
}

// List implements [Lister].
func (m *Memory) List(_ context.Context, kind string) iter.Seq2[Entry, error] {
	return func(yield func(Entry, error) bool) {
		var entries []Entry
		m.mu.Lock()
		for e := range m.records {
			if e.Grain.Kind() == kind {
				entries = append(entries, e)
			}
		}
		m.mu.Unlock()

		for _, e := range entries {
			if !yield(e, nil) {
				return
			}
		}
	}
}
