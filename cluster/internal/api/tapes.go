package api

import (
	"context"
	"crypto/rand"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/gateway"
	"github.com/martinelli-go/martinelli/cluster/internal/front"
	"github.com/martinelli-go/martinelli/grains/wire"
)

const (
	// tapeTime is how long an iterator waits for its reader to come back.
	tapeTime = 30 * time.Second
	// tapeBytes bounds the elements that a tape keeps. Each counts elementBytes more than its JSON.
	tapeBytes, elementBytes = 256 << 10, 64
	// spareBytes bounds the tapes of a handler that have ended. No quota counts them, because few are read again.
	spareBytes = 32 << 20
)

// tapeName has the visitor, so that no other principal finds a tape.
type tapeName struct {
	visitor *gateway.Visitor
	id      string
}

// tape is an iterator that outlives its connection. A method cannot be run again from the middle, so the silo keeps the last
// elements for a reader that has missed them. The iterator is one element ahead of its reader at most.
type tape struct {
	id     string
	expiry *time.Timer   // runs while there is no reader
	wanted chan struct{} // one: a reader has taken all elements

	mu       sync.Mutex
	readers  int
	first    int // the number of the first element that is kept
	elements []taped
	bytes    int
	ended    bool
	err      error
	changed  chan struct{} // closed, and made anew, with each element and at the end
}

type taped struct {
	json    []byte
	release func()
}

var errTapeLost = &front.Problem{
	Name: "StreamLost", Status: 410, Fate: front.Run,
	Detail: "this silo does not have the iterator at that position. Call again without Last-Event-ID",
}

// play emits the elements of an iterator that follow the id last. Without one it makes the call.
func (c *caller) play(ctx context.Context, r *front.Request, last string, emit front.Emit) error {
	if last == "" {
		return c.record(r).play(ctx, 0, emit)
	}
	id, count, _ := strings.Cut(last, ".")
	t, found := c.tapes.Load(tapeName{c.visitor, id})
	next, err := strconv.Atoi(count)
	if !found || err != nil {
		return errTapeLost
	}
	return t.(*tape).play(ctx, next, emit)
}

// record starts an iterator. Its goroutine ends with the visitor, or when the tape has expired.
func (c *caller) record(r *front.Request) *tape {
	ctx, cancel := context.WithCancel(c.visitor.Context())
	t := &tape{id: rand.Text(), expiry: time.AfterFunc(tapeTime, cancel), wanted: make(chan struct{}, 1), changed: make(chan struct{})}
	name := tapeName{c.visitor, t.id}
	c.tapes.Store(name, t)
	go func() {
		defer cancel()
		defer c.tapes.Delete(name)
		kept := t.end(c.fill(ctx, r, t))
		size := int64(kept + streamBytes)
		defer c.spare.Add(-size)
		if c.spare.Add(size) <= spareBytes && kept > 0 { // The reader may yet miss them.
			<-ctx.Done()
		}
		t.change(func() { t.trim(0, 0) })
	}()
	return t
}

// end gives the principal its memory back, and returns the size of the elements. A reader has taken them all.
func (t *tape) end(err error) (bytes int) {
	t.change(func() {
		t.ended, t.err, bytes = true, err, t.bytes
		for i := range t.elements {
			t.elements[i].release()
			t.elements[i].release = func() {}
		}
	})
	return bytes
}

func (c *caller) fill(ctx context.Context, r *front.Request, t *tape) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%v: %w", v, wire.ErrPanic)
		}
	}()
	_, err = c.do(ctx, r, func(u front.Update) error {
		release, err := c.visitor.Hold(len(u.JSON) + elementBytes)
		if err != nil {
			return front.Ran{Err: err}
		}
		t.change(func() {
			t.elements, t.bytes = append(t.elements, taped{u.JSON, release}), t.bytes+len(u.JSON)+elementBytes
			t.trim(tapeBytes, 2)
			select {
			case <-t.wanted: // That was about this element.
			default:
			}
		})
		select {
		case <-t.wanted:
		case <-ctx.Done():
		}
		return ctx.Err()
	})
	return err
}

func (t *tape) change(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	close(t.changed)
	t.changed = make(chan struct{})
}

// trim drops the oldest elements beyond some bytes, but keeps at least a number. The caller holds mu.
func (t *tape) trim(bytes, least int) {
	for ; t.bytes > bytes && len(t.elements) > least; t.first++ {
		t.elements[0].release()
		t.bytes -= len(t.elements[0].json) + elementBytes
		t.elements[0] = taped{}
		t.elements = t.elements[1:]
	}
}

// attend counts readers. There are two while the silo has not noticed that a connection is dead.
func (t *tape) attend(more int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.readers += more; t.readers > 0 {
		t.expiry.Stop()
	} else {
		t.expiry.Reset(tapeTime)
	}
}

func (t *tape) play(ctx context.Context, next int, emit front.Emit) error {
	t.attend(+1)
	defer t.attend(-1)
	for ctx.Err() == nil {
		json, changed, err := t.at(next)
		switch {
		case json != nil:
			next++
			if err := emit(front.Update{JSON: json, Position: t.id + "." + strconv.Itoa(next)}); err != nil {
				return err
			}
		case changed == nil:
			return err
		default:
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err()
}

// at returns an element, or what to wait for, or else how the tape has ended.
func (t *tape) at(n int) (json []byte, changed <-chan struct{}, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch end := t.first + len(t.elements); {
	case n < t.first || n > end:
		return nil, nil, errTapeLost
	case n < end:
		return t.elements[n-t.first].json, nil, nil
	case t.ended:
		return nil, nil, t.err
	}
	select {
	case t.wanted <- struct{}{}:
	default:
	}
	return nil, t.changed, nil
}
