package store

import (
	"bytes"
	"crypto/rand"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strconv"
	"syscall/js"
	"testing"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge/internal/script"
)

var (
	acknowledged = flag.Int("acknowledged", 0, "the last batch of TestRoleWriter that must be there")
	journaled    = flag.Bool("journaled", false, "TestRoleWriter waits for its journal")
)

func place(t *testing.T) string {
	if !js.Global().Get("indexedDB").Truthy() {
		t.Skip("this is no browser")
	}
	return t.Name()
}

func TestStoreFindsDamage(t *testing.T) {
	frame := appendFrame(nil, put("a", "value"))
	flipped := bytes.Clone(frame)
	flipped[len(flipped)-1] ^= 1

	s := mustOpen(t, place(t))
	for _, stored := range []any{script.Array(flipped), script.Array(frame[:len(frame)-1]), script.Array(nil), "another program's"} {
		is(t, s.(*indexed).transact(relaxed, func(objects js.Value) { objects.Call("put", stored, script.Array([]byte("a"))) }), nil)
		if _, err := load(s); !errors.As(err, new(*DamagedError)) {
			t.Fatalf("the error is %v", err)
		}
	}
}

// Write fills the same arrays again while the transaction is open.
func TestStoreKeepsRecordsOfOneSizeApart(t *testing.T) {
	s := mustOpen(t, place(t))
	holds(t, s) // from now on, it deletes ranges
	all := numbered(9, 3)
	is(t, s.Write(t.Context(), all[:8], false), nil)
	is(t, s.Write(t.Context(), []Record{{all[1].Key, nil}, {all[2].Key, nil}, {all[3].Key, nil}, all[8], {all[6].Key, nil}}, true), nil)
	holds(t, s, all[0], all[4], all[5], all[7], all[8])
}

// A kill cannot show this: the system keeps what was not synced.
func TestStoreAsksForDurability(t *testing.T) {
	s := mustOpen(t, place(t))
	asked := durabilities(t, s.(*indexed))
	is(t, s.Write(t.Context(), numbered(1, 1), true), nil)
	is(t, s.Write(t.Context(), numbered(1, 1), false), nil)

	if !slices.Equal(*asked, []string{"strict", "relaxed"}) {
		t.Fatal(*asked)
	}
}

// durabilities collects those of the transactions that follow.
func durabilities(t *testing.T, s *indexed) *[]string {
	db, plain := s.db, js.Global().Get("IDBDatabase").Get("prototype").Get("transaction")
	var asked []string
	spy := js.FuncOf(func(_ js.Value, args []js.Value) any {
		tx := plain.Call("call", db, args[0], args[1], args[2])
		asked = append(asked, tx.Get("durability").String())
		return tx
	})

	t.Cleanup(func() {
		db.Delete("transaction")
		spy.Release()
	})

	db.Set("transaction", spy)
	return &asked
}

// The roles are parts of the tests in browser_test.go, which run them by name.
func role(t *testing.T) {
	if flag.Lookup("test.run").Value.String() != t.Name() {
		t.Skip("another test runs this")
	}
}

func TestRoleFigures(t *testing.T) {
	role(t)
	s := openJournaled(t, place(t))
	all := numbered(10_000, 100)
	began := time.Now()
	is(t, s.Write(t.Context(), all, true), nil)
	t.Logf("10,000 records of 100 bytes are written in %v", time.Since(began))
	began = time.Now()
	holds(t, s, all...)
	t.Logf("they are loaded in %v", time.Since(began))

	for _, durable := range []bool{true, false} {
		var took []time.Duration
		for i := range 500 {
			began = time.Now()
			is(t, s.Write(t.Context(), all[i:i+1], durable), nil)
			took = append(took, time.Since(began))
		}

		slices.Sort(took)
		t.Logf("one write, durable %v: median %v, p99 %v", durable, took[250], took[494])
	}
}

// TestRoleWriter checks what its last run has left, and writes until the page ends. A batch gives all keys its number.
func TestRoleWriter(t *testing.T) {
	role(t)
	const keys = 50
	minJournalAge = 0
	s := mustOpen(t, "shared")
	if *journaled {
		<-s.(*indexed).started
	}

	all, err := load(s)
	is(t, err, nil)
	last := 0
	if len(all) > 0 {
		last, _ = strconv.Atoi(string(bytes.TrimSpace(all[0].Value)))
	}

	batch := func(n int) []Record {
		batch := numbered(keys, 0)
		for i := range batch {
			batch[i].Value = fmt.Appendf(nil, "%2000d", n)
		}
		return batch
	}

	if last < *acknowledged {
		t.Fatalf("batch %d was acknowledged, and the store has %d", *acknowledged, last)
	}
	if len(all) > 0 {
		holds(t, s, batch(last)...)
	}

	for n := last + 1; ; n++ {
		is(t, s.Write(t.Context(), batch(n), true), nil)
		fmt.Println("acknowledged", n)
		js.Global().Set("written", n-last)
	}
}

func TestRoleSecondTab(t *testing.T) {
	role(t)
	_, err := Open(t.Context(), "shared")
	is(t, err, ErrInUse)
}

func TestRoleSmallQuota(t *testing.T) {
	role(t)
	s := mustOpen(t, place(t))
	batch := numbered(400, 10_000)
	for _, r := range batch {
		_, _ = rand.Read(r.Value) // the browser compresses
	}
	is(t, s.Write(t.Context(), batch[:1], true), nil)
	is(t, s.Write(t.Context(), batch, true), ErrFull)
	holds(t, s, batch[:1]...)
	is(t, s.Write(t.Context(), []Record{{batch[0].Key, nil}}, true), nil) // deleting needs no free space

	waitForRoom()
	is(t, s.Write(t.Context(), batch[1:], true), nil)
	holds(t, s, batch[1:]...)
}

// waitForRoom has the quota raised.
func waitForRoom() {
	room := make(chan struct{})
	defer script.Listen(js.Global(), "room", func(js.Value) { close(room) })()
	js.Global().Set("full", true)
	<-room
}
