package store

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
)

// These tests run in browsers too. They do without testify, which would bring net/http there.

func is(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Fatalf("the error is %v, not %v", err, want)
	}
}

func mustOpen(t *testing.T, dir string) Store {
	t.Helper()
	s, err := Open(t.Context(), dir)
	is(t, err, nil)
	t.Cleanup(func() { is(t, s.Close(), nil) })
	return s
}

func load(s Store) (all []Record, err error) {
	err = s.Load(context.Background(), func(key string, value []byte) error {
		all = append(all, Record{key, value})
		return nil
	})
	return all, err
}

func holds(t *testing.T, s Store, want ...Record) {
	t.Helper()

	all, err := load(s)
	is(t, err, nil)
	if len(all) != len(want) {
		t.Fatalf("the store has %d records, not %d", len(all), len(want))
	}

	for i, r := range all {
		if r.Key != want[i].Key || r.Value == nil || !bytes.Equal(r.Value, want[i].Value) {
			t.Fatalf("record %d is %.40q = %.40q, not %.40q = %.40q", i, r.Key, r.Value, want[i].Key, want[i].Value)
		}
	}
}

func put(key, value string) Record { return Record{key, []byte(value)} }

func numbered(count, size int) (batch []Record) {
	for i := range count {
		batch = append(batch, Record{fmt.Sprintf("key %06d", i), bytes.Repeat([]byte{byte(i)}, size)})
	}
	return batch
}

func TestStoreContract(t *testing.T) {
	t.Run("memory", func(t *testing.T) {
		m := NewMemory()
		is(t, m.Close(), nil)
		contract(t, func() (Store, error) { return m, m.Open() })
	})

	t.Run("platform", func(t *testing.T) {
		dir := place(t)
		contract(t, func() (Store, error) { return Open(t.Context(), dir) })
	})
}

func contract(t *testing.T, open func() (Store, error)) {
	ctx := t.Context()
	s, err := open()
	is(t, err, nil)
	holds(t, s)
	_, err = open()
	is(t, err, ErrInUse)

	// Keys are any bytes, and come back in byte order.
	long := strings.Repeat("k", MaxKey)
	large := strings.Repeat("large", 1<<19)
	want := []Record{
		put("", "no key"), put("\x00", ""), put("\x00\x00", "2"), put("a", large),
		put(long, "4"), put("\uFFFF", "5"), put("\U00010000", "6"), put("\xff\xfe", "7"),
	}
	is(t, s.Write(ctx, want[4:], false), nil)
	is(t, s.Write(ctx, want[:4], true), nil)
	holds(t, s, want...)

	// A batch is applied in order, and its memory is the caller's again afterwards.
	mine := []byte("last")
	is(t, s.Write(ctx, []Record{put("b", "x"), {"b", nil}, {"a", nil}, put("a", "first"), {"a", mine}, {"never", nil}}, false), nil)
	clear(mine)
	want[3] = put("a", "last")
	is(t, s.Write(ctx, nil, true), nil)
	holds(t, s, want...)

	// What Load gives is the caller's too.
	is(t, s.Load(ctx, func(_ string, value []byte) error {
		clear(value)
		return nil
	}), nil)
	enough := errors.New("enough")
	is(t, s.Load(ctx, func(string, []byte) error { return enough }), enough)

	// A write that fails leaves nothing.
	is(t, s.Write(ctx, []Record{put("c", "x"), put(long+"k", "x")}, true), ErrTooLarge)
	over, cancel := context.WithCancel(ctx)
	cancel()
	is(t, s.Write(over, []Record{put("c", "x")}, true), context.Canceled)

	kept, err := load(s)
	is(t, err, nil)
	is(t, s.Close(), nil)
	is(t, s.Close(), nil)
	is(t, s.Write(ctx, want, true), ErrClosed)
	is(t, s.Load(ctx, nil), ErrClosed)
	s, err = open()
	is(t, err, nil)
	holds(t, s, want...)
	holds(t, s, kept...)
	is(t, s.Close(), nil)
}

func TestStoreNeedsAName(t *testing.T) {
	_, err := Open(t.Context(), "")
	is(t, err, errNoName)
}

func TestMemoryCrashesAndIsCopied(t *testing.T) {
	ctx := t.Context()
	m := NewMemory()
	is(t, m.Write(ctx, []Record{put("a", "1")}, false), nil)
	is(t, m.Write(ctx, []Record{put("b", "")}, true), nil)
	is(t, m.Write(ctx, []Record{put("a", "2"), {"b", nil}, put("c", "3")}, false), nil)
	is(t, m.Write(ctx, []Record{put("a", "4")}, false), nil)
	clone := m.Copy()
	m.Crash()
	is(t, m.Open(), nil)
	holds(t, m, put("a", "1"), put("b", ""))
	holds(t, clone, put("a", "4"), put("c", "3"))
}

func TestMemoryIsLimited(t *testing.T) {
	ctx := t.Context()
	m := NewMemory()
	m.Limit(4)
	is(t, m.Write(ctx, []Record{put("a", "1"), put("b", "2")}, true), nil)
	is(t, m.Write(ctx, []Record{{"a", nil}, put("c", "34")}, true), ErrFull)
	holds(t, m, put("a", "1"), put("b", "2"))
	m.Limit(1)
	is(t, m.Write(ctx, []Record{{"a", nil}}, true), nil) // freeing space always works
	holds(t, m, put("b", "2"))
}
