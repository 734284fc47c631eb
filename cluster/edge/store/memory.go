package store

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
)

// Memory is a [Store] for tests, and for nodes without storage. Its records outlive Close.
type Memory struct {
	mu      sync.Mutex
	records map[string][]byte // values are never changed in place, so copies share them
	undo    map[string][]byte // for keys changed since the last durable write, their values at that write; nil if absent
	size    int
	limit   int
	closed  bool
}

// NewMemory returns an empty store that is open.
func NewMemory() *Memory {
	return &Memory{records: map[string][]byte{}, undo: map[string][]byte{}}
}

// Open opens the store again after Close or Crash. It returns [ErrInUse] if the store is open.
func (m *Memory) Open() error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if !m.closed {
		return ErrInUse
	}

	m.closed = false
	return nil
}

// Load implements [Store].
func (m *Memory) Load(ctx context.Context, each func(key string, value []byte) error) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.closed {
		return ErrClosed
	}
	if err := ctx.Err(); err != nil {
		return err
	}

	for _, key := range slices.Sorted(maps.Keys(m.records)) {
		if err := each(key, bytes.Clone(m.records[key])); err != nil {
			return err
		}
	}

	return nil
}

// Write implements [Store].
func (m *Memory) Write(ctx context.Context, batch []Record, durable bool) error {
	m.mu.Lock()
	defer m.mu.Unlock()

	if m.closed {
		return ErrClosed
	}
	if err := checkBatch(ctx, batch); err != nil {
		return err
	}

	size := m.size
	before := map[string][]byte{}
	for _, r := range batch {
		if _, ok := before[r.Key]; !ok {
			before[r.Key] = m.records[r.Key]
		}
		m.set(r.Key, bytes.Clone(r.Value))
	}

	if m.limit > 0 && m.size > max(m.limit, size) {
		m.restore(before)
		return ErrFull
	}

	if durable {
		clear(m.undo)
		return nil
	}

	for key, value := range before {
		if _, ok := m.undo[key]; !ok {
			m.undo[key] = value
		}
	}

	return nil
}

func (m *Memory) set(key string, value []byte) {
	if old, ok := m.records[key]; ok {
		m.size -= len(key) + len(old)
		delete(m.records, key)
	}

	if value != nil {
		m.size += len(key) + len(value)
		m.records[key] = value
	}
}

func (m *Memory) restore(earlier map[string][]byte) {
	for key, value := range earlier {
		m.set(key, value)
	}
}

// Close implements [Store]. It makes nothing durable.
func (m *Memory) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed = true
	return nil
}

// Crash closes the store, and loses everything that was written after the last durable batch.
func (m *Memory) Crash() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.restore(m.undo)
	clear(m.undo)
	m.closed = true
}

// Copy returns an open store with the same records and the same limit, as a cloned disk would have them.
func (m *Memory) Copy() *Memory {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Memory{records: maps.Clone(m.records), undo: maps.Clone(m.undo), size: m.size, limit: m.limit}
}

// Limit makes writes fail with [ErrFull] if they would grow the store beyond the given number of bytes. Zero removes the limit.
func (m *Memory) Limit(bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.limit = bytes
}

// Size returns the total size of all keys and values, in bytes.
func (m *Memory) Size() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.size
}
