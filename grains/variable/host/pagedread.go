package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file has both sides of a read from another node: Client.read, and pagedReads.read at the replica. A reader that needs only
// a part of the state sends a partial read (a wire.Question), and gets its result. Otherwise the reader gets the state. A state
// that is larger than a message is sent in pages, which are cut from one encoding, so a reader never sees half of a write. The
// hash of the encoding is the state's version, which identifies the same bytes on all replicas. If a page has a different version
// than the previous page, it is the first page of that version, and the reader starts again.

const (
	// maxEncodingsBytes limits the total size of the encodings that are retained for readers who have not read all their pages.
	maxEncodingsBytes = 256 << 20
	// encodingTTL is how long an encoding is retained after the last request for one of its pages.
	encodingTTL = 10 * time.Second
	// encodingTTLWhenFull replaces encodingTTL when there is no space for another encoding.
	encodingTTLWhenFull = time.Second
)

// pagedReads answers reads from other nodes. It keeps the encoding of a large state until its readers have all pages.
type pagedReads struct {
	cfg   *Config
	table *table

	mu    sync.Mutex
	all   map[stateVersion]*encoding
	bytes int
}

type stateVersion struct {
	id      wire.ID
	version uint64
}

// encoding is an encoded state whose pages are being read.
type encoding struct {
	bytes    []byte
	readers  int
	lastUsed time.Time
}

// get returns the encoding of a version if it is still retained.
func (s *pagedReads) get(key stateVersion) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()

	if e := s.all[key]; e != nil {
		e.lastUsed = time.Now()
		return e.bytes
	}

	return nil
}

// retain retains an encoding for one more reader. It returns a wire.ErrOverloaded if the encodings of other readers leave no
// space.
func (s *pagedReads) retain(key stateVersion, b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	e := s.all[key]
	if e == nil {
		if s.bytes+len(b) > maxEncodingsBytes {
			s.expire(time.Now().Add(-encodingTTLWhenFull))
		}

		if s.bytes > 0 && s.bytes+len(b) > maxEncodingsBytes {
			return fmt.Errorf("variable %v: its state has %d bytes, and others are being read: %w", key.id, len(b), wire.ErrOverloaded)
		}

		if s.all == nil {
			s.all = map[stateVersion]*encoding{}
		}

		e = &encoding{bytes: b}
		s.all[key] = e
		s.bytes += len(b)
	}

	e.readers++
	e.lastUsed = time.Now()
	return nil
}

// release records that a reader has read the last page.
func (s *pagedReads) release(key stateVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if e := s.all[key]; e != nil {
		e.readers--
		if e.readers == 0 {
			s.drop(key)
		}
	}
}

func (s *pagedReads) drop(key stateVersion) {
	s.bytes -= len(s.all[key].bytes)
	delete(s.all, key)
}

// expire drops the encodings that were last used before the given time. The caller holds mu.
func (s *pagedReads) expire(before time.Time) {
	for key, e := range s.all {
		if e.lastUsed.Before(before) {
			s.drop(key)
		}
	}
}

// tick drops the encodings whose readers have given up.
func (s *pagedReads) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(time.Now().Add(-encodingTTL))
}

// read answers opRead. If r.pages is set, the reader accepts pages, and already has the first r.from bytes of the version
// r.version. reply.more means that more pages follow. reply.answered means that the body is the result of r.partialRead instead of a
// state. If r.amount is not 0, a state of more than r.amount bytes is withheld. The reply then has answered set, and the state's
// size in version.
func (s *pagedReads) read(k *wire.VariableKind, id wire.ID, r request) (reply, error) {
	v := s.table.get(id)
	if l, ok := k.Lattice.(wire.AnsweringLattice); ok && len(r.partialRead) > 0 {
		var answer []byte
		ask := func(o wire.Object) { answer, ok = l.Answer(o, r.partialRead) }
		if v != nil {
			v.use(ask)
		} else {
			ask(l.New())
		}

		if ok {
			answer, err := boundedReply(id, answer, s.cfg.Limit)
			answer.answered = true
			return answer, err
		}
	}

	if v == nil {
		return reply{}, nil
	}

	key := stateVersion{id, r.version}
	var state []byte
	if r.from > 0 {
		state = s.get(key)
	}

	limit := s.cfg.Limit - messageOverhead
	if state == nil {
		state = v.State()
		if r.amount > 0 && uint64(len(state)) > r.amount {
			return reply{answered: true, version: uint64(len(state))}, nil
		}
		if len(state) <= limit || !r.pages {
			return boundedReply(id, state, s.cfg.Limit)
		}

		key.version = max(1, xxh3.Hash(state))
		if err := s.retain(key, state); err != nil {
			return reply{}, err
		}
	}

	start := 0
	if key.version == r.version {
		start = int(min(r.from, uint64(len(state))))
	}

	end := min(start+limit, len(state))
	if end == len(state) {
		s.release(key)
	}

	return reply{body: state[start:end], version: key.version, more: end < len(state)}, nil
}

// read calls use with a copy of the object at the nearest replica, or has that replica answer the partial read that ctx carries. The
// replica must have the states that minStamps identify (see session.go). If ctx has a cursor (wire.Tail), read waits for the next
// changes instead: see watch_buffer.go.
func (c *Client) read(ctx context.Context, id wire.ID, after uint64, f freshness,
	use func(wire.Object), self view.SiloID, minStamps ...wire.Stamp) (appliedPos uint64, err error) {
	consistency := wire.ConsistencyOf(ctx)
	d, err := guaranteesOf(consistency, id)
	if err != nil {
		return 0, err
	}

	d = d.withFreshness(f)
	d.stamps = slices.Concat(d.stamps, minStamps)
	if consistency.Tail == nil {
		return c.readState(ctx, id, after, d, use, self)
	}

	// A position in a watch buffer is valid at only one replica. The pin sends the read of the state to the replica that has
	// returned the position.
	d.pin = new(string)
	return 0, advanceCursor(consistency.Tail, id, func(r request) (reply, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*longPollTimeout)
		defer cancel()

		r.guarantees = guarantees{pin: d.pin}.withFreshness(f)
		if r.resumed {
			r.applied = after
		}

		return c.sendToReplica(ctx, r, self, true)
	}, func() error {
		_, err := c.readState(ctx, id, after, d, use, self)
		return err
	})
}

// readState fetches the result of the partial read in ctx, or else the state, page by page. appliedPos is the position of the ledger
// that the replica had applied.
func (c *Client) readState(
	ctx context.Context, id wire.ID, after uint64, d guarantees, use func(wire.Object), self view.SiloID,
) (appliedPos uint64, err error) {
	k, err := kindOf(c.kinds, id.Kind())
	if err != nil {
		return 0, err
	}

	r := request{op: opRead, kind: id.Kind(), key: id.Key(), applied: after, pages: true, guarantees: d}
	if d.skipRegionWait { // for Host.Export
		r.op = opReadForExport
	}

	partialRead := wire.QuestionOf(ctx)
	if partialRead != nil {
		r.partialRead = partialRead.Encode()
		if len(r.partialRead) > c.limit-messageOverhead {
			r.partialRead = nil
		}
	}

	raw := wire.ConsistencyOf(ctx).Raw
	if raw != nil && partialRead == nil {
		r.amount = uint64(raw.Max)
	}

	var state []byte
	for {
		answer, err := c.sendToReplica(ctx, r, self, true)
		if err != nil {
			return 0, err
		}

		d.recordStamps(id, answer.stamps)
		if answer.answered && r.amount > 0 {
			raw.Withheld = int(answer.version)
			return answer.at, nil
		}

		if answer.answered {
			if err := partialRead.Answered(answer.body); err != nil {
				return 0, fmt.Errorf("variable %v: the answer of a replica: %w", id, &wire.DecodeFailure{Err: err})
			}
			return answer.at, nil
		}

		if r.from == 0 || answer.version != r.version {
			appliedPos = answer.at
			state = slices.Clip(answer.body)
		} else {
			state = append(state, answer.body...)
		}

		if !answer.more {
			break
		}

		if r.amount > 0 && uint64(len(state)) > r.amount { // Earlier releases send a state of any size.
			raw.Withheld = len(state)
			return appliedPos, nil
		}

		if len(answer.body) == 0 {
			return 0, fmt.Errorf("variable %v: %w", id, &wire.DecodeFailure{Err: errors.New("an empty page of its state")})
		}

		r.version = answer.version
		r.from = uint64(len(state))
		r.partialRead = nil
	}

	if raw != nil && len(state) > 0 {
		use(encodedState{state: state})
		return appliedPos, nil
	}

	object := k.Lattice.New()
	if len(state) > 0 {
		if _, err := object.Join(state); err != nil {
			return 0, fmt.Errorf("variable %v: the state that a replica sent: %w", id, &wire.DecodeFailure{Err: err})
		}
	}

	use(object)
	return appliedPos, nil
}

// encodedState is the object that is passed to a reader that needs only the encoded state (wire.RawRead). Only its State method
// may be called.
type encodedState struct {
	wire.Object
	state []byte
}

func (s encodedState) State() []byte { return s.state }
