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

// A method that returns an iterator cannot be run again from the middle. So for server-sent events, the iterator runs on a
// goroutine of its own (fill), and the silo buffers its last elements. The request's goroutine is the reader (emitFrom). Each
// event's id has the iterator's id and a count. A client that loses its connection reconnects with that id within resumeTimeout,
// and gets what it has missed.

const (
	// resumeTimeout is how long an iterator waits for its reader to reconnect.
	resumeTimeout = 30 * time.Second
	// replayBytes bounds the elements that one iterator buffers. Each counts elementBytes more than its JSON.
	replayBytes, elementBytes = 256 << 10, 64
	// maxEndedBytes bounds the ended iterators that a handler keeps. No quota counts them, because few are read again.
	maxEndedBytes = 32 << 20
)

// iteratorKey is the key of handler.iterators. It includes the API session, so that no other principal finds an iterator.
type iteratorKey struct {
	apiSession *gateway.Visitor
	id         string
}

// resumableIterator is an iterator that outlives its connection. It is at most one element ahead of its reader.
type resumableIterator struct {
	id     string
	expiry *time.Timer   // runs while there is no reader
	wanted chan struct{} // capacity one: signals that a reader has consumed all elements

	mu       sync.Mutex
	readers  int
	first    int // the number of the first buffered element
	elements []bufferedElement
	bytes    int
	ended    bool
	err      error
	changed  chan struct{} // closed and replaced with each element, and at the end
}

type bufferedElement struct {
	json    []byte
	release func()
}

var errIteratorLost = &front.Problem{
	Name: "StreamLost", Status: 410, Fate: front.Run,
	Detail: "this silo does not have the iterator at that position. Call again without Last-Event-ID",
}

// serveIterator emits the elements of an iterator that follow the event lastID. If lastID is empty, it makes the call.
func (c *caller) serveIterator(ctx context.Context, r *front.Request, lastID string, emit front.Emit) error {
	if lastID == "" {
		return c.startIterator(r).emitFrom(ctx, 0, emit)
	}

	id, count, _ := strings.Cut(lastID, ".")
	t, found := c.iterators.Load(iteratorKey{c.apiSession, id})
	next, err := strconv.Atoi(count)
	if !found || err != nil {
		return errIteratorLost
	}

	return t.(*resumableIterator).emitFrom(ctx, next, emit)
}

// startIterator starts an iterator. Its goroutine ends with the API session, or when it has had no reader for resumeTimeout.
func (c *caller) startIterator(r *front.Request) *resumableIterator {
	ctx, cancel := context.WithCancel(c.apiSession.Context())
	t := &resumableIterator{id: rand.Text(), expiry: time.AfterFunc(resumeTimeout, cancel), wanted: make(chan struct{}, 1), changed: make(chan struct{})}
	name := iteratorKey{c.apiSession, t.id}
	c.iterators.Store(name, t)

	go func() {
		defer cancel()
		defer c.iterators.Delete(name)

		// After its end the iterator stays until it expires, if the handler is within maxEndedBytes. The last elements may not
		// have reached the client.
		bufferedBytes := t.end(c.fill(ctx, r, t))
		size := int64(bufferedBytes + streamBytes)
		defer c.endedBytes.Add(-size)

		if c.endedBytes.Add(size) <= maxEndedBytes && bufferedBytes > 0 { // The reader may still miss the buffered elements.
			<-ctx.Done()
		}

		t.update(func() { t.trim(0, 0) })
	}()

	return t
}

// end records how the method has ended. The buffered elements no longer count as the principal's memory, because a reader has
// consumed them all. It returns their size.
func (t *resumableIterator) end(err error) (bytes int) {
	t.update(func() {
		t.ended = true
		t.err = err
		bytes = t.bytes

		for i := range t.elements {
			t.elements[i].release()
			t.elements[i].release = func() {}
		}
	})

	return bytes
}

// fill makes the call, and adds each element to t. It then waits until a reader wants the next.
func (c *caller) fill(ctx context.Context, r *front.Request, t *resumableIterator) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("%v: %w", v, wire.ErrPanic)
		}
	}()

	_, err = c.do(ctx, r, func(u front.Update) error {
		release, err := c.apiSession.Hold(len(u.JSON) + elementBytes) // counts against the principal's memory quota
		if err != nil {
			return front.Ran{Err: err} // Ran marks the error of a request that has run.
		}

		t.update(func() {
			t.elements = append(t.elements, bufferedElement{u.JSON, release})
			t.bytes = t.bytes + len(u.JSON) + elementBytes
			t.trim(replayBytes, 2)

			select {
			case <-t.wanted: // The reader was waiting for this element, not for the next.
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

// update calls f under mu, and wakes the readers.
func (t *resumableIterator) update(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	close(t.changed)
	t.changed = make(chan struct{})
}

// trim drops the oldest elements until the rest fits into maxBytes, or only minElements are left. The caller holds mu.
func (t *resumableIterator) trim(maxBytes, minElements int) {
	for ; t.bytes > maxBytes && len(t.elements) > minElements; t.first++ {
		t.elements[0].release()
		t.bytes -= len(t.elements[0].json) + elementBytes
		t.elements[0] = bufferedElement{}
		t.elements = t.elements[1:]
	}
}

// addReaders adjusts the number of readers. There are two while the silo has not noticed that a connection is dead.
func (t *resumableIterator) addReaders(delta int) {
	t.mu.Lock()
	defer t.mu.Unlock()

	t.readers += delta
	if t.readers > 0 {
		t.expiry.Stop()
	} else {
		t.expiry.Reset(resumeTimeout)
	}
}

func (t *resumableIterator) emitFrom(ctx context.Context, next int, emit front.Emit) error {
	t.addReaders(+1)
	defer t.addReaders(-1)

	for ctx.Err() == nil {
		json, changed, err := t.elementAt(next)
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

// elementAt returns element n. If that element has not been produced yet, it asks fill for it, and returns a channel to wait for.
// Otherwise it returns how the iterator has ended, or errIteratorLost.
func (t *resumableIterator) elementAt(n int) (json []byte, changed <-chan struct{}, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	switch end := t.first + len(t.elements); {
	case n < t.first || n > end:
		return nil, nil, errIteratorLost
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
