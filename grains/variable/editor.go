package variable

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A TextEditor has two goroutines, which end with its context. The user's edits change the editor's copy of the text at once, and
// are queued in batches. sendAll writes the batches one at a time, in order. follow watches the variable, and collects the deltas
// in incoming until the user calls Pull. Either goroutine stops the editor when it fails.
//
// Deltas only add to a state, so they cannot undo a change that the silos have refused. Instead, a device then reports a reset
// (wire.Tail.Reset). follow responds by calling reload, which puts a whole state into incoming, and the next Pull replaces the
// copy with that state. Each edit is an idempotent delta with its final ids. So it may be sent twice, and may come back through
// the watch.

// TextEditor is a copy of a text for one user. Its edits return immediately, and are sent in the background, each taking effect
// once. The edits of other writers enter the copy only in Pull. So a position always refers to the text that the user sees. A
// TextEditor is safe for concurrent use.
//
// The editor stops when a write fails permanently, or when no replica has answered for half a minute. Edits, Pull and Flush then
// return the cause. The copy keeps what was typed.
//
// On a device, a change that is refused later is removed from the copy by a Pull, and the editor keeps working.
//
// A write fails permanently if it is denied or exceeds a limit that the node did not know, if the device has no capacity for more
// changes, or if the variable is deleted. The editor retries a write whose response is lost, and the write counts once. The
// editor also stops when its context ends, so close it first.
//
// Edits that accumulate are sent together, in changes of at most 16 KiB that fit MaxMessage, the silos' limit on the size of a
// message. A device assumes a MaxMessage of 1 MiB until its first contact. A change is refused as a whole, so call Flush between
// two edits to keep them apart.
//
// A deletion, an Undo or a Redo that does not fit is sent as several changes, which rules check one by one. The changes that
// delete depend on the changes that insert, so nothing is deleted if an insertion is refused.
type TextEditor struct {
	handle  *TextHandle
	ctx     context.Context
	stop    context.CancelCauseFunc
	workers sync.WaitGroup
	// changed wakes the user to call Pull, and queued wakes sendAll. Both have capacity one, because one pending signal is
	// enough.
	changed, queued chan struct{}

	sendMu sync.Mutex // held while a batch is in flight; acquired before mu

	mu             sync.Mutex
	text           *crdt.Text
	maxChangeBytes int // the last known size limit of one change
	history        crdt.History[*crdt.Text]
	unsent         []*batch
	incoming       *crdt.Text // the deltas that follow has collected for Pull
	replaceOnPull  bool       // incoming is a whole state, and replaces the text
}

// batch is a group of edits that are sent as one change.
type batch struct {
	idAllocator *crdt.Pen // allocated the ids of its insertions; nil once the batch is being sent and accepts no more edits
	delta       *crdt.Text
	bytes       int
	sent        chan struct{}
}

const (
	// maxBatchBytes limits the size of a batch of several edits.
	maxBatchBytes = 16 << 10
	// defaultMaxMessage is the default of MaxMessage.
	defaultMaxMessage = 1 << 20
)

// ErrEditorClosed is the error of using a [TextEditor] after Close.
var ErrEditorClosed = errors.New("the editor is closed: call Edit again")

// Edit returns an editor, which works until ctx ends or it is closed. Transactions and processes cannot use an editor.
func (h *TextHandle) Edit(ctx context.Context) (*TextEditor, error) {
	cursor := new(Cursor)
	l, _, err := openCursor[*crdt.Text](h.base, cursor)
	if err != nil {
		return nil, err
	}

	text, err := nextDelta(ctx, h.base, l, cursor)
	if err != nil {
		return nil, err
	}

	e := &TextEditor{handle: h, text: text, incoming: crdt.NewText(), changed: make(chan struct{}, 1), queued: make(chan struct{}, 1)}
	e.maxChangeBytes = cmp.Or(wire.MaxChangeOf(h.engine), defaultMaxMessage)
	e.ctx, e.stop = context.WithCancelCause(context.WithValue(ctx, wire.StreamKey{}, nil)) // the editor's goroutines have no turn to give up
	e.workers.Go(func() { e.stop(e.sendAll()) })
	e.workers.Go(func() {
		e.stop(e.follow(l, cursor))
		close(e.changed)
	})

	return e, nil
}

// Value returns the copy's text.
func (e *TextEditor) Value() (text string) {
	e.Read(func(t *crdt.Text) { text = t.Value() })
	return text
}

// Read calls use with the copy, for example to create a crdt.Cursor or to read a part of the text. use must not change or keep
// it, nor call the editor.
func (e *TextEditor) Read(use func(*crdt.Text)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	use(e.text)
}

// Splice deletes remove code points at pos, and inserts a string there. It begins a step for Undo.
//
// An insertion that does not fit MaxMessage fails with grains.ErrTooLarge. Nothing has changed then, and the editor keeps
// working.
func (e *TextEditor) Splice(pos, remove int, insert string) error {
	return e.splice(crdt.Splice{Pos: pos, Delete: remove, Insert: insert}, false)
}

// Continue is like Splice, but extends the last step for Undo, for example with another letter of a word.
func (e *TextEditor) Continue(pos, remove int, insert string) error {
	return e.splice(crdt.Splice{Pos: pos, Delete: remove, Insert: insert}, true)
}

func (e *TextEditor) splice(s crdt.Splice, merge bool) error {
	_, err := e.apply(func(minter *crdt.Minter) (*crdt.Text, error) {
		delta, err := e.text.Prepare(minter, s)
		if err != nil || delta.IsEmpty() {
			return nil, err
		}

		// If a replacement were sent in chunks, its deletion could take effect although its insertion is refused.
		if size := len(delta.Append(nil)); size > e.maxChangeBytes && s.Insert != "" {
			const advice = "variable %s: %w: the edit has %d bytes, and the limit is %d: make it in parts"
			return nil, fmt.Errorf(advice, e.handle.id, wire.ErrTooLarge, size, e.maxChangeBytes)
		}

		e.history.Record(e.text, delta, merge)
		return delta, nil
	})

	return err
}

// Undo reverts this editor's last step, and keeps the edits of other writers. It returns how the copy has changed.
//
// An editor keeps 1,000 steps, in memory. Restored characters get new ids: cursors do not return to them, and two people who undo
// the same deletion duplicate the text.
func (e *TextEditor) Undo() ([]crdt.TextChange, error) {
	return e.apply(func(minter *crdt.Minter) (*crdt.Text, error) { return e.history.Undo(e.text, minter), nil })
}

// Redo reverts the last Undo.
func (e *TextEditor) Redo() ([]crdt.TextChange, error) {
	return e.apply(func(minter *crdt.Minter) (*crdt.Text, error) { return e.history.Redo(e.text, minter), nil })
}

// apply makes one edit. With mu held, it calls prepare to create the delta, queues the delta, and joins it into the copy.
func (e *TextEditor) apply(prepare func(*crdt.Minter) (*crdt.Text, error)) ([]crdt.TextChange, error) {
	if err := context.Cause(e.ctx); err != nil {
		return nil, err
	}

	idAllocator := e.handle.idAllocator(e.ctx)
	limit := wire.MaxChangeOf(e.handle.engine)
	e.mu.Lock()
	defer e.mu.Unlock()

	e.maxChangeBytes = cmp.Or(limit, e.maxChangeBytes)
	delta, err := prepare(idAllocator.Draft())
	if err != nil || delta.IsEmpty() {
		return nil, err
	}

	// If incoming is going to replace the copy, it needs the edit too.
	e.enqueue(idAllocator, delta)
	if e.replaceOnPull {
		e.incoming.Join(delta)
	}

	changes, _ := joinChanges(e.text, delta)
	return changes, nil
}

// enqueue queues an edit for sending. An edit that does not fit into a message, such as the Undo of a large deletion, is split
// into several changes.
func (e *TextEditor) enqueue(idAllocator *crdt.Pen, delta *crdt.Text) {
	if size := len(delta.Append(nil)); size <= e.maxChangeBytes {
		e.addToBatch(idAllocator, delta, size)
		return
	}
	e.enqueueChunks(idAllocator, delta.Shape())
}

func (e *TextEditor) addToBatch(idAllocator *crdt.Pen, delta *crdt.Text, size int) {
	maxBytes := min(maxBatchBytes, e.maxChangeBytes/2) // a join may be a little longer than its parts
	// One change has the signature of one id allocator. A batch that is being sent has no allocator, and so accepts no more edits
	// either.
	if n := len(e.unsent); n == 0 || e.unsent[n-1].idAllocator != idAllocator || e.unsent[n-1].bytes+size > maxBytes {
		e.unsent = append(e.unsent, &batch{idAllocator: idAllocator, delta: crdt.NewText(), sent: make(chan struct{})})
	}

	last := e.unsent[len(e.unsent)-1]
	last.delta.Join(delta)
	last.bytes += size
	signal(e.queued)
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Changed returns a channel that receives a value when Pull may have changes. It is closed when the editor stops.
func (e *TextEditor) Changed() <-chan struct{} { return e.changed }

// Pull brings the edits of other writers into the copy, and returns them. Apply them one after another. It does not wait.
func (e *TextEditor) Pull() (changes []crdt.TextChange, _ error) {
	if err := context.Cause(e.ctx); err != nil {
		return nil, err
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	if e.replaceOnPull {
		changes = e.text.Changes(e.incoming)
		e.text = e.incoming
	} else {
		changes, _ = joinChanges(e.text, e.incoming)
	}

	e.incoming = crdt.NewText()
	e.replaceOnPull = false
	return changes, nil
}

// Flush waits until the edits so far are on the disk of a replica, or of the device.
func (e *TextEditor) Flush(ctx context.Context) error {
	e.mu.Lock()
	unsent := slices.Clone(e.unsent)
	e.mu.Unlock()

	for _, b := range unsent {
		select {
		case <-b.sent:
		case <-e.ctx.Done():
			return fmt.Errorf("the editor has stopped, and its last edits may be only in Value: %w", context.Cause(e.ctx))
		case <-ctx.Done():
			return ctx.Err()
		}
	}

	return nil
}

// Close flushes the editor, and stops it. After an error, the last edits may be only in the copy.
func (e *TextEditor) Close() error {
	err := e.Flush(context.Background())
	e.stop(fmt.Errorf("variable %s: %w", e.handle.id, ErrEditorClosed))
	e.workers.Wait()
	return err
}

// sendAll sends the queued batches in order, until the editor stops or a write fails permanently.
func (e *TextEditor) sendAll() error {
	for {
		select {
		case <-e.queued:
		case <-e.ctx.Done():
			return nil
		}

		if err := e.sendFirst(); err != nil {
			return err
		}
	}
}

func (e *TextEditor) sendFirst() error {
	e.sendMu.Lock()
	defer e.sendMu.Unlock()
	e.mu.Lock()
	if len(e.unsent) == 0 {
		e.mu.Unlock()
		return nil
	}
	first := e.unsent[0]
	first.idAllocator = nil
	e.mu.Unlock()

	if err := e.write(first.delta.Append(nil)); err != nil {
		return err
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	close(first.sent)
	e.unsent = slices.Delete(e.unsent, 0, 1)
	signal(e.queued)

	return nil
}

// write sends an operation, and retries it after transient errors for up to watchRetryTimeout. That is safe, because a text
// ignores a change that it already has. If any attempt had an unknown outcome, the final error is a wire.ErrUnknown.
func (e *TextEditor) write(op []byte) error {
	ctx, cancel := context.WithTimeout(e.ctx, watchRetryTimeout)
	defer cancel()

	for outcomeUnknown := false; ; {
		err := e.handle.engine.Mutate(ctx, e.handle.id, op)
		transient := errors.Is(err, wire.ErrNotExecuted) || errors.Is(err, wire.ErrUnknown)
		outcomeUnknown = outcomeUnknown || errors.Is(err, wire.ErrUnknown)

		if transient && !errors.Is(err, wire.ErrTooLarge) && !errors.Is(err, wire.ErrDenied) {
			backoff.Sleep(ctx, watchRetryDelay)
			if ctx.Err() == nil {
				continue
			}
		}

		if err != nil && outcomeUnknown {
			// WithoutFate strips the part of the text that states whether the write was executed.
			return fmt.Errorf("%s: %w", wire.WithoutFate(err.Error()), wire.ErrUnknown)
		}

		return err
	}
}

// follow collects the variable's deltas in incoming, and returns the error that stops it.
func (e *TextEditor) follow(l watchable[*crdt.Text], cursor *Cursor) error {
	for {
		cursor.tail.Reset = false
		delta, err := nextDelta(e.ctx, e.handle.base, l, cursor)
		if err != nil {
			return err
		}

		if !cursor.tail.Reset {
			e.mu.Lock()
			e.incoming.Join(delta)
			e.mu.Unlock()
		} else if err := e.reload(); err != nil {
			return err
		}

		signal(e.changed)
	}
}

// reload reads the whole state for the next Pull, after a device has replaced its visible state, perhaps to drop a refused
// change. It adds the unsent edits. No batch is in flight meanwhile, so an edit that is neither in the state nor unsent must have
// been refused.
func (e *TextEditor) reload() error {
	e.sendMu.Lock()
	defer e.sendMu.Unlock()

	state, err := e.handle.Handle.Value(e.ctx)
	if err != nil {
		return err
	}

	e.mu.Lock()
	defer e.mu.Unlock()

	for _, b := range e.unsent {
		state.Join(b.delta)
	}

	e.incoming = state
	e.replaceOnPull = true
	return nil
}
