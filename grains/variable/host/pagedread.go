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

// This file has both ends of a read from another node: Client.read, and pagedReads.read at the replica. A reader that wants
// to know one thing has the replica answer it (wire.Question). Otherwise it gets the state. A state that is larger than a
// message is sent in pages, which are cut from one encoding, so a reader never sees half of a write. The hash of the
// encoding is the state's version: it names the same bytes on all replicas. If a page has another version than the one
// before, it is the first page of that version, and the reader begins anew.

const (
	// encodingsBytes bounds the encodings that are kept for readers who have not read all their pages.
	encodingsBytes = 256 << 20
	// encodingTime is how long an encoding waits for a reader who has not asked for the next page.
	encodingTime = 10 * time.Second
	// encodingBusyTime is how long a reader who has not asked for the next page counts as reading when there is no room.
	encodingBusyTime = time.Second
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
	bytes   []byte
	readers int
	used    time.Time
}

// get returns the encoding of a version if it is kept.
func (s *pagedReads) get(of stateVersion) []byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.all[of]; e != nil {
		e.used = time.Now()
		return e.bytes
	}
	return nil
}

// keep keeps an encoding for one more reader. The error is a wire.ErrOverloaded: others read so much that there is no
// room.
func (s *pagedReads) keep(of stateVersion, b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	e := s.all[of]
	if e == nil {
		if s.bytes+len(b) > encodingsBytes {
			s.expire(time.Now().Add(-encodingBusyTime))
		}
		if s.bytes > 0 && s.bytes+len(b) > encodingsBytes {
			return fmt.Errorf("variable %v: its state has %d bytes, and others are being read: %w", of.id, len(b), wire.ErrOverloaded)
		}
		if s.all == nil {
			s.all = map[stateVersion]*encoding{}
		}
		e = &encoding{bytes: b}
		s.all[of] = e
		s.bytes += len(b)
	}
	e.readers++
	e.used = time.Now()
	return nil
}

// done notes that a reader has read the last page.
func (s *pagedReads) done(of stateVersion) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.all[of]; e != nil {
		if e.readers--; e.readers == 0 {
			s.drop(of)
		}
	}
}

func (s *pagedReads) drop(of stateVersion) {
	s.bytes -= len(s.all[of].bytes)
	delete(s.all, of)
}

// expire drops what was last used before a time. The caller holds mu.
func (s *pagedReads) expire(before time.Time) {
	for of, e := range s.all {
		if e.used.Before(before) {
			s.drop(of)
		}
	}
}

// tick drops the encodings whose readers have given up.
func (s *pagedReads) tick() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.expire(time.Now().Add(-encodingTime))
}

// read answers opRead. r.pages says that the reader takes pages. It then has the first r.from bytes of the version
// r.version. The reply's more says that pages follow, and answered that its body is the answer to r.question and not a
// state. A state of more than r.amount bytes is withheld, unless that is 0: the reply then has answered, and the size as version.
func (s *pagedReads) read(k *wire.VariableKind, id wire.ID, r request) (reply, error) {
	v := s.table.get(id)
	if l, ok := k.Lattice.(wire.AnsweringLattice); ok && len(r.question) > 0 {
		var answer []byte
		asked := func(o wire.Object) { answer, ok = l.Answer(o, r.question) }
		if v != nil {
			v.use(asked)
		} else {
			asked(l.New())
		}
		if ok {
			answer, err := bounded(id, answer, s.cfg.Limit)
			answer.answered = true
			return answer, err
		}
	}
	if v == nil {
		return reply{}, nil
	}
	of := stateVersion{id, r.version}
	var state []byte
	if r.from > 0 {
		state = s.get(of)
	}
	limit := s.cfg.Limit - overhead
	if state == nil {
		if state = v.State(); r.amount > 0 && uint64(len(state)) > r.amount {
			return reply{answered: true, version: uint64(len(state))}, nil
		}
		if len(state) <= limit || !r.pages {
			return bounded(id, state, s.cfg.Limit)
		}
		of.version = max(1, xxh3.Hash(state))
		if err := s.keep(of, state); err != nil {
			return reply{}, err
		}
	}
	from := 0
	if of.version == r.version {
		from = int(min(r.from, uint64(len(state))))
	}
	to := min(from+limit, len(state))
	if to == len(state) {
		s.done(of)
	}
	return reply{body: state[from:to], version: of.version, more: to < len(state)}, nil
}

// read calls use with a copy of the object at the nearest replica, or has that replica answer the question that ctx carries.
// The replica must hold the states of the stamps in least. If ctx has a wire.Tail, read waits for novelties instead: see
// trail.go.
func (c *Client) read(ctx context.Context, id wire.ID, after uint64, f freshness, use func(wire.Object), self view.SiloID, least ...wire.Stamp) (at uint64, err error) {
	how := wire.ConsistencyOf(ctx)
	d, err := demandsOf(how, id)
	if err != nil {
		return 0, err
	}
	d = d.with(f)
	d.stamps = slices.Concat(d.stamps, least)
	if how.Tail == nil {
		return c.readState(ctx, id, after, d, use, self)
	}
	// A position on a trail is valid at one replica. The pin sends the read of the state to the replica that has named it.
	d.pin = new(string)
	return 0, advance(how.Tail, id, func(r request) (reply, error) {
		ctx, cancel := context.WithTimeout(ctx, 2*tailTime)
		defer cancel()
		r.demands = demands{pin: d.pin}.with(f)
		if r.resumed {
			r.applied = after
		}
		return c.atReplica(ctx, r, self, true)
	}, func() error {
		_, err := c.readState(ctx, id, after, d, use, self)
		return err
	})
}

// readState fetches the answer to the question of ctx, or else the state, page by page. at is the position of the ledger
// that the replica had applied.
func (c *Client) readState(ctx context.Context, id wire.ID, after uint64, d demands, use func(wire.Object), self view.SiloID) (at uint64, err error) {
	k, err := kindOf(c.kinds, id.Kind())
	if err != nil {
		return 0, err
	}
	r := request{op: opRead, kind: id.Kind(), key: id.Key(), applied: after, pages: true, demands: d}
	if d.now { // for Host.Export
		r.op = opReadNow
	}
	question := wire.QuestionOf(ctx)
	if question != nil {
		if r.question = question.Encode(); len(r.question) > c.limit-overhead {
			r.question = nil
		}
	}
	raw := wire.ConsistencyOf(ctx).Raw
	if raw != nil && question == nil {
		r.amount = uint64(raw.Max)
	}
	var state []byte
	for {
		answer, err := c.atReplica(ctx, r, self, true)
		if err != nil {
			return 0, err
		}
		d.served(id, answer.stamps)
		if answer.answered && r.amount > 0 {
			raw.Withheld = int(answer.version)
			return answer.at, nil
		}
		if answer.answered {
			if err := question.Answered(answer.body); err != nil {
				return 0, fmt.Errorf("variable %v: the answer of a replica: %w", id, &wire.DecodeFailure{Err: err})
			}
			return answer.at, nil
		}
		if r.from == 0 || answer.version != r.version {
			at, state = answer.at, slices.Clip(answer.body)
		} else {
			state = append(state, answer.body...)
		}
		if !answer.more {
			break
		}
		if r.amount > 0 && uint64(len(state)) > r.amount { // Earlier releases send a state of any size.
			raw.Withheld = len(state)
			return at, nil
		}
		if len(answer.body) == 0 {
			return 0, fmt.Errorf("variable %v: %w", id, &wire.DecodeFailure{Err: errors.New("an empty page of its state")})
		}
		r.version, r.from, r.question = answer.version, uint64(len(state)), nil
	}
	if raw != nil && len(state) > 0 {
		use(encodedState{state: state})
		return at, nil
	}
	object := k.Lattice.New()
	if len(state) > 0 {
		if _, err := object.Join(state); err != nil {
			return 0, fmt.Errorf("variable %v: the state that a replica sent: %w", id, &wire.DecodeFailure{Err: err})
		}
	}
	use(object)
	return at, nil
}

// encodedState is the object for a reader with a wire.RawRead.
type encodedState struct {
	wire.Object
	state []byte
}

func (s encodedState) State() []byte { return s.state }
