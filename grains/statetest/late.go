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
	mu         sync.Mutex
	skip       int    // how many requests are let through before one is held
	cancelSave func() // cancels the context of the save; nil if no save is in progress
	held       []func()
}

// Holds reports whether a request is held back. Your test's transport calls it before each request that writes. If it returns
// true, the transport must send nothing and return an error. RunLate calls deliver later, which must return once the storage has
// handled the request.
func (d *Delay) Holds(deliver func()) bool {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.skip--
	if d.cancelSave == nil || d.skip >= 0 {
		return false
	}

	d.held = append(d.held, deliver)
	d.cancelSave()
	return true
}

// reset configures which requests to hold from now on, and returns the requests that were held so far.
func (d *Delay) reset(skip int, cancelSave func()) (held []func()) {
	d.mu.Lock()
	defer d.mu.Unlock()

	held = d.held
	d.held = nil
	d.skip = skip
	d.cancelSave = cancelSave

	return held
}

// RunLate tests that a save which has timed out has no effect after the next load. The provider must be empty, and must reach its
// storage through d. Each request of a save is held back in turn.
func RunLate(t *testing.T, p state.Provider, d *Delay) {
	for _, c := range []lateCase{
		{name: "a first save after a load", late: []byte("late")},
		{name: "a first save after a clear", late: []byte("late"), overtaking: [][]byte{nil}},
		{name: "a first save after a save and a clear", late: []byte("late"), overtaking: [][]byte{[]byte("Ada"), nil}},
		{name: "a second save after a load", stored: true, late: []byte("late")},
		{name: "a clear after a load", stored: true},
		{name: "a clear after a save", stored: true, overtaking: [][]byte{[]byte("Grace")}},
	} {
		t.Run(c.name, func(t *testing.T) {
			skip := 0
			for c.run(t, p, d, skip) {
				skip++
			}
			require.Positive(t, skip, "the transport has not asked Delay.Holds")
		})
	}
}

type lateCase struct {
	name       string
	stored     bool     // the field initially has a value
	late       []byte   // the value of the save that times out
	overtaking [][]byte // the values of the saves that overtake it
}

// run lets the first skip requests of a save through, and holds the next one back. It then loads, saves the values in
// c.overtaking, delivers the held request, and checks that the value has not changed. It returns false if the save had no request
// left to hold.
func (c lateCase) run(t *testing.T, p state.Provider, d *Delay, skip int) bool {
	caller := owner(fmt.Sprint(t.Name(), skip), 1)
	current := load(t, p, caller, nameField)[0]
	if c.stored {
		current.Version = save(t, p, caller, nameField, "", "Ada")
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()

	d.reset(skip, cancel)
	_, err := p.Save(ctx, caller, nameField, state.Record{Version: current.Version, Value: c.late})
	held := d.reset(0, nil)
	if len(held) == 0 {
		require.NoError(t, err)
		return false
	}

	current = load(t, p, caller, nameField)[0]
	for _, current.Value = range c.overtaking {
		current.Version, err = p.Save(t.Context(), caller, nameField, current)
		require.NoError(t, err)
	}

	for _, deliver := range held {
		deliver()
	}

	require.Equal(t, current.Value, load(t, p, caller, nameField)[0].Value, "request %d of the save has arrived late, and has changed the value", skip+1)
	return true
}
