package statetest

import (
	"context"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/martinelli-go/martinelli/grains/state"
)

// Delay holds back requests on their way from a provider to its storage, for [RunLate]. Its zero value is ready for use.
type Delay struct {
	mu      sync.Mutex
	passes  int    // how many requests go through first
	timeOut func() // ends the context of the save; nil if none is under way
	held    []func()
}

// Holds says whether a request is held back. Your test's transport asks it before each request that writes. After true the
// transport sends nothing, and returns an error. RunLate calls deliver later, which returns when the storage has handled the request.
func (d *Delay) Holds(deliver func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.passes--
	if d.timeOut == nil || d.passes >= 0 {
		return false
	}

	d.held = append(d.held, deliver)
	d.timeOut()
	return true
}

// set says what to hold from now on, and returns what was held before.
func (d *Delay) set(passes int, timeOut func()) (held []func()) {
	d.mu.Lock()
	defer d.mu.Unlock()

	held = d.held
	d.held = nil
	d.passes = passes
	d.timeOut = timeOut

	return held
}

// RunLate tests that a save which has timed out has no effect after the next load. The provider is empty, and reaches its
// storage through d. Each request of a save is held back in turn.
func RunLate(t *testing.T, p state.Provider, d *Delay) {
	for _, c := range []lateCase{
		{name: "a first save after a load", late: []byte("late")},
		{name: "a first save after a clear", late: []byte("late"), then: [][]byte{nil}},
		{name: "a first save after a save and a clear", late: []byte("late"), then: [][]byte{[]byte("Ada"), nil}},
		{name: "a second save after a load", stored: true, late: []byte("late")},
		{name: "a clear after a load", stored: true},
		{name: "a clear after a save", stored: true, then: [][]byte{[]byte("Grace")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			passes := 0
			for c.run(t, p, d, passes) {
				passes++
			}
			require.Positive(t, passes, "the transport has not asked Delay.Holds")
		})
	}
}

type lateCase struct {
	name   string
	stored bool     // the field has a value at first
	late   []byte   // the value of the save that times out
	then   [][]byte // those of the saves that overtake it
}

// run lets the first passes requests of a save through, and holds the next back. It then loads, makes the saves of c.then,
// delivers the held request, and checks that the value has not changed. It returns false if the save had no request left to
// hold.
func (c lateCase) run(t *testing.T, p state.Provider, d *Delay, passes int) bool {
	by := owner(fmt.Sprint(t.Name(), passes), 1)
	now := load(t, p, by, name)[0]
	if c.stored {
		now.Version = save(t, p, by, name, "", "Ada")
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	d.set(passes, cancel)
	_, err := p.Save(ctx, by, name, state.Record{Version: now.Version, Value: c.late})
	held := d.set(0, nil)
	if len(held) == 0 {
		require.NoError(t, err)
		return false
	}

	now = load(t, p, by, name)[0]
	for _, now.Value = range c.then {
		now.Version, err = p.Save(t.Context(), by, name, now)
		require.NoError(t, err)
	}

	for _, deliver := range held {
		deliver()
	}

	require.Equal(t, now.Value, load(t, p, by, name)[0].Value, "request %d of the save has arrived late, and has changed the value", passes+1)
	return true
}
