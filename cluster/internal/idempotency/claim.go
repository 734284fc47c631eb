package idempotency

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
	"github.com/martinelli-go/martinelli/txn/host"
)

// This file has the life of one key. Store.Claim reads the key's record and writes a claim by compare-and-swap, or returns the
// kept answer, or waits while another try runs. The caller then makes its try, and ends the claim. Each try has a random
// number, so one that was taken over can no longer change the entry.
//
// An entry (entry.go) has a hash of its request, and counts until it expires. While it is not answered, it has the block id
// that all tries share (client, seq), and the last try: its number, its silo, and the time until which it may bring an answer.
// bucket.expire drops the entries whose times are both over. That includes a zero entry, which is how Release removes one.

// ErrReused says that the principal has used the key for another request.
var ErrReused = errors.New("the idempotency key belongs to another request. Use a new key for each request")

var (
	errCrowded   = fmt.Errorf("too many idempotency keys share a record with this one. Use another key: %w", wire.ErrOverloaded)
	errOvertaken = errors.New("a repetition of the request has taken over")
)

const (
	// maxAnswer bounds an answer that is kept, in bytes.
	maxAnswer = 64 << 10
	// settleTime is how long a try may take to store its answer.
	settleTime = 5 * time.Second
)

// Request is a request with a key.
type Request struct {
	Principal, Key string
	// To is what is called.
	To wire.ID
	// Content is equal for equal requests.
	Content []string
	// Keep is how long the key counts, from its first use.
	Keep time.Duration
	// ID is that of the call if this is the first try. It may be zero.
	ID wire.BlockID
	// Admit may refuse a new key. It gets the bytes of the principal's entries with it, and those of all.
	Admit func(own, all int64) error
	// Gone is closed when nobody waits for the answer any more.
	Gone <-chan struct{}
}

// Answer is a result, or an encoded error.
type Answer struct {
	Failed bool
	Body   []byte
}

// Claim is the right to make a try, unless it has an Answer. One of its methods ends it.
type Claim struct {
	Answer *Answer
	ID     wire.BlockID
	// Again says that an earlier try may have run.
	Again bool

	store  *Store
	record known
	name   string
	try    uint64
}

// Claim claims a key until the deadline of ctx. It waits while another try runs. A refusal says that no try has run. With an
// err, it is not known whether one has.
func (s *Store) Claim(ctx context.Context, r Request) (c *Claim, refusal, err error) {
	name := hash(r.Principal, r.Key)
	try := rand.Uint64() | 1

	// current says that the replica has caught up during this call. Only then is a refusal final.
	for pause, current := 2*time.Millisecond, false; ; pause = backoff.Next(pause, 200*time.Millisecond) {
		record := s.read(keyOf(recordOf(name)))
		err = s.change(ctx, &record, func(b *bucket) bool {
			c, refusal = s.claim(ctx, b, &r, name, try)
			return c != nil && c.Answer == nil
		})

		switch {
		case err != nil:
			return nil, nil, err
		case c != nil:
			c.record = record
			return c, nil, nil
		case refusal != nil && current:
			return nil, refusal, nil
		case refusal != nil: // This silo's replica may be behind.
			current = true
			err = s.ledger.CatchUp(ctx)
			if err != nil {
				return nil, nil, err
			}

			continue
		}

		select {
		case <-time.After(pause):
			continue
		case <-ctx.Done():
		case <-r.Gone:
		}

		return nil, nil, errors.New("an earlier try is still running")
	}
}

// MayHave is false if a principal has no such key. It writes nothing.
func (s *Store) MayHave(ctx context.Context, principal, key string) bool {
	name := hash(principal, key)
	has := func() bool {
		b, err := decodeBucket(s.read(keyOf(recordOf(name))).value)
		b.expire()
		return err != nil || b.find(name) != nil
	}

	return has() || s.ledger.CatchUp(ctx) != nil || has()
}

// claim makes a claim in a bucket. It returns neither that nor a refusal while another try runs.
func (s *Store) claim(ctx context.Context, b *bucket, r *Request, name string, try uint64) (*Claim, error) {
	owner, request := hash(r.Principal), hash(r.Content...)
	e := b.find(name)
	again := e != nil

	switch {
	case e == nil:
		own, all := s.usage(owner)
		if err := r.Admit(own+entryBytes, all); err != nil {
			return nil, err
		}
		if !b.fits(owner, entryBytes) {
			return nil, errCrowded
		}

		b.entries = append(b.entries, entry{
			name: []byte(name), owner: []byte(owner), request: []byte(request), expires: time.Now().Add(r.Keep).UnixMilli(),
			client: r.ID.Client, seq: r.ID.Seq, callee: []byte(calleeOf(r.To)),
		})

		e = b.find(name)
	case string(e.request) != request:
		return nil, ErrReused
	case e.answered:
		return &Claim{Answer: &Answer{e.failed, e.body}}, nil
	case s.runs(e):
		return nil, nil
	}

	deadline, _ := ctx.Deadline()
	e.try, e.until = try, deadline.Add(settleTime).UnixMilli()
	e.silo = string(s.ledger.Self.ID)
	e.incarnation = s.ledger.Self.Incarnation

	return &Claim{ID: wire.BlockID{Client: e.client, Seq: e.seq}, Again: again, store: s, name: name, try: try}, nil
}

// runs says whether the last try may still bring an answer.
func (s *Store) runs(e *entry) bool {
	m, known := s.views.Current().Member(view.SiloID(e.silo))
	dead := known && (m.Incarnation > e.incarnation || m.Incarnation == e.incarnation && !m.Alive())
	return !dead && time.Now().UnixMilli() < e.until
}

// known is a record as it was last read or written.
type known struct {
	commit.Read
	value []byte
}

func (s *Store) read(key commit.StateKey) known {
	version, value, _ := s.ledger.Ledger.Get(key)
	return known{commit.Read{Key: key, Version: version}, value}
}

// change has f change a record, and writes it if f returns true. It calls f again if the record was old. It does not wait for
// this silo's replica, because a follower learns late that an entry is committed.
func (s *Store) change(ctx context.Context, record *known, f func(*bucket) bool) error {
	for ; ; *record = s.read(record.Key) {
		b, err := decodeBucket(record.value)
		b.expire()
		if err != nil || !f(&b) {
			return err
		}

		b.expire() // an entry that f has released
		record.value = b.append(make([]byte, 0, len(record.value)+2*entryBytes))
		record.Version, err = s.ledger.Blocks.Write(ctx, []commit.Read{record.Read}, []commit.Write{{Key: record.Key, Value: record.value}})
		if !errors.Is(err, host.ErrStale) {
			return err
		}
		if err := s.ledger.CatchUp(ctx); err != nil {
			return err
		}
	}
}

// Settle stores the answer. In place of one that is too large it stores an error.
func (c *Claim) Settle(a Answer) error {
	return c.end(a.store)
}

func (a Answer) store(b *bucket, e *entry) {
	if len(a.Body) > maxAnswer || !b.fits(string(e.owner), int64(len(a.Body))) {
		a = Answer{true, a.lost("its answer was too large to keep")}
	}
	*e = entry{name: e.name, owner: e.owner, request: e.request, callee: e.callee, expires: e.expires, answered: true, failed: a.Failed, body: a.Body}
}

// lost returns the error that is kept in place of a. That is a wire.ErrReplyLost unless a is a failure, because
// wire.ErrReplyLost says that the call has committed.
func (a Answer) lost(why string) []byte {
	if a.Failed && !errors.Is(wire.DecodeError(a.Body, nil), wire.ErrReplyLost) {
		return wire.AppendError(nil, errors.New("the request has failed, and "+why), nil)
	}
	return wire.AppendError(nil, answerLost(why), nil)
}

type answerLost string

func (why answerLost) Error() string { return "the request has run, but " + string(why) }
func (answerLost) Unwrap() error     { return wire.ErrReplyLost }

// Release frees the key. Call it only if no try has had an effect, or can still have one.
func (c *Claim) Release() error { return c.end(func(_ *bucket, e *entry) { *e = entry{} }) }

// Leave lets the next try take over at once.
func (c *Claim) Leave() {
	_ = c.end(func(_ *bucket, e *entry) { e.until = 0 }) // Otherwise it waits until the claim is over.
}

func (c *Claim) end(change func(*bucket, *entry)) error {
	ctx, cancel := context.WithTimeout(c.store.life, settleTime)
	defer cancel()

	held := false
	err := c.store.change(ctx, &c.record, func(b *bucket) bool {
		e := b.find(c.name)
		held = e != nil && e.try == c.try
		if held {
			change(b, e)
		}

		return held
	})
	if err == nil && !held {
		return errOvertaken
	}

	return err
}
