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
	txnhost "github.com/martinelli-go/martinelli/txn/host"
)

// This file implements the life cycle of one key. Store.Claim reads the key's record, and then writes a claim by
// compare-and-swap, returns the stored answer, or waits while another attempt runs. The caller then makes its attempt, and ends
// the claim. Each attempt has a random number, so an attempt whose claim was taken over can no longer change the entry.
//
// The state of a key is an entry (entry.go). Keys are hashed to a fixed number of ledger records, and a bucket is the entries of
// one record. An entry has a hash of its request, and is valid until it expires. While it has no answer, it holds the transaction
// id that all attempts share (client, seq), and describes the last attempt: its number (attemptNumber), its silo, and the time
// until which it may deliver an answer (until). bucket.expire drops an entry when both times have passed. That includes a zero
// entry, which is how Release removes an entry.

// ErrReused means that the principal has used the key for another request.
var ErrReused = errors.New("the idempotency key belongs to another request. Use a new key for each request")

var (
	errBucketFull = fmt.Errorf("too many idempotency keys share a record with this one. Use another key: %w", wire.ErrOverloaded)
	errTakenOver  = errors.New("a repetition of the request has taken over")
)

const (
	// maxAnswerBytes limits the size of a stored answer.
	maxAnswerBytes = 64 << 10
	// storeAnswerTimeout is how long an attempt may take to store its answer.
	storeAnswerTimeout = 5 * time.Second
)

// Request is a request with an idempotency key.
type Request struct {
	Principal, Key string
	// To is the target of the call.
	To wire.ID
	// Content identifies the request. It is equal for equal requests.
	Content []string
	// Keep is how long the key stays valid after its first use.
	Keep time.Duration
	// ID is the transaction id for the call if this is the first attempt. It may be zero.
	ID wire.BlockID
	// Admit may refuse a new key. It receives the size of the principal's entries, including the new one, and the size of all
	// entries.
	Admit func(own, all int64) error
	// Gone is closed when the client no longer waits for the answer.
	Gone <-chan struct{}
}

// Answer is a result, or an encoded error.
type Answer struct {
	Failed bool
	Body   []byte
}

// Claim is the right to make an attempt, unless Answer is set. One of its methods must be called to end it.
type Claim struct {
	Answer *Answer
	ID     wire.BlockID
	// Again is true if an earlier attempt may have run.
	Again bool

	store   *Store
	record  cachedRecord
	name    string
	attempt uint64
}

// Claim claims a key until the deadline of ctx. It waits while another attempt runs. If it returns a refusal, no attempt has run.
// If it returns err, it is unknown whether an attempt has run.
func (s *Store) Claim(ctx context.Context, r Request) (c *Claim, refusal, err error) {
	name := hash(r.Principal, r.Key)
	attempt := rand.Uint64() | 1

	// caughtUp is true if the replica has caught up during this call. Only then is a refusal final.
	for delay, caughtUp := 2*time.Millisecond, false; ; delay = backoff.Next(delay, 200*time.Millisecond) {
		record := s.read(keyOf(recordOf(name)))
		err = s.change(ctx, &record, func(b *bucket) bool {
			c, refusal = s.claim(ctx, b, &r, name, attempt)
			return c != nil && c.Answer == nil
		})

		switch {
		case err != nil:
			return nil, nil, err
		case c != nil:
			c.record = record
			return c, nil, nil
		case refusal != nil && caughtUp:
			return nil, refusal, nil
		case refusal != nil: // This silo's replica may be behind.
			caughtUp = true
			err = s.ledger.CatchUp(ctx)
			if err != nil {
				return nil, nil, err
			}

			continue
		}

		select {
		case <-time.After(delay):
			continue
		case <-ctx.Done():
		case <-r.Gone:
		}

		return nil, nil, errors.New("an earlier attempt is still running")
	}
}

// MayHave returns false if the principal certainly has no such key. It writes nothing.
func (s *Store) MayHave(ctx context.Context, principal, key string) bool {
	name := hash(principal, key)
	hasKey := func() bool {
		b, err := decodeBucket(s.read(keyOf(recordOf(name))).value)
		b.expire()
		return err != nil || b.find(name) != nil
	}

	return hasKey() || s.ledger.CatchUp(ctx) != nil || hasKey()
}

// claim makes a claim in a bucket. While another attempt runs, it returns neither a claim nor a refusal.
func (s *Store) claim(ctx context.Context, b *bucket, r *Request, name string, attempt uint64) (*Claim, error) {
	owner, request := hash(r.Principal), hash(r.Content...)
	e := b.find(name)
	again := e != nil

	switch {
	case e == nil:
		ownBytes, totalBytes := s.usage(owner)
		if err := r.Admit(ownBytes+entryBytes, totalBytes); err != nil {
			return nil, err
		}
		if !b.fits(owner, entryBytes) {
			return nil, errBucketFull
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
	case s.isRunning(e):
		return nil, nil
	}

	deadline, _ := ctx.Deadline()
	e.attemptNumber, e.until = attempt, deadline.Add(storeAnswerTimeout).UnixMilli()
	e.silo = string(s.ledger.Self.ID)
	e.incarnation = s.ledger.Self.Incarnation

	return &Claim{ID: wire.BlockID{Client: e.client, Seq: e.seq}, Again: again, store: s, name: name, attempt: attempt}, nil
}

// isRunning reports whether the last attempt may still deliver an answer.
func (s *Store) isRunning(e *entry) bool {
	m, known := s.views.Current().Member(view.SiloID(e.silo))
	dead := known && (m.Incarnation > e.incarnation || m.Incarnation == e.incarnation && !m.Alive())
	return !dead && time.Now().UnixMilli() < e.until
}

// cachedRecord is a record as it was last read or written.
type cachedRecord struct {
	commit.Read
	value []byte
}

func (s *Store) read(key commit.StateKey) cachedRecord {
	version, value, _ := s.ledger.Ledger.Get(key)
	return cachedRecord{commit.Read{Key: key, Version: version}, value}
}

// change applies f to a record, and writes the record if f returns true. It calls f again if the record was stale. It does not
// wait for this silo's replica, because a follower learns late that a ledger entry is committed.
func (s *Store) change(ctx context.Context, record *cachedRecord, f func(*bucket) bool) error {
	for ; ; *record = s.read(record.Key) {
		b, err := decodeBucket(record.value)
		b.expire()
		if err != nil || !f(&b) {
			return err
		}

		b.expire() // removes an entry that f has released
		record.value = b.append(make([]byte, 0, len(record.value)+2*entryBytes))
		record.Version, err = s.ledger.Blocks.Write(ctx, []commit.Read{record.Read}, []commit.Write{{Key: record.Key, Value: record.value}})
		if !errors.Is(err, txnhost.ErrStale) {
			return err
		}
		if err := s.ledger.CatchUp(ctx); err != nil {
			return err
		}
	}
}

// Settle stores the answer. If the answer is too large, it stores an error instead.
func (c *Claim) Settle(a Answer) error {
	return c.end(a.store)
}

func (a Answer) store(b *bucket, e *entry) {
	if len(a.Body) > maxAnswerBytes || !b.fits(string(e.owner), int64(len(a.Body))) {
		a = Answer{true, a.replacementError("its answer was too large to keep")}
	}
	*e = entry{name: e.name, owner: e.owner, request: e.request, callee: e.callee, expires: e.expires, answered: true, failed: a.Failed, body: a.Body}
}

// replacementError returns the error that is stored in place of a. It is a wire.ErrReplyLost unless a is a failure, because
// wire.ErrReplyLost means that the call has committed.
func (a Answer) replacementError(reason string) []byte {
	if a.Failed && !errors.Is(wire.DecodeError(a.Body, nil), wire.ErrReplyLost) {
		return wire.AppendError(nil, errors.New("the request has failed, and "+reason), nil)
	}
	return wire.AppendError(nil, answerLost(reason), nil)
}

type answerLost string

func (cause answerLost) Error() string { return "the request has run, but " + string(cause) }
func (answerLost) Unwrap() error       { return wire.ErrReplyLost }

// Release frees the key. Call it only if no attempt has had an effect, or can still have one.
func (c *Claim) Release() error { return c.end(func(_ *bucket, e *entry) { *e = entry{} }) }

// Leave lets the next attempt take over immediately.
func (c *Claim) Leave() {
	_ = c.end(func(_ *bucket, e *entry) { e.until = 0 }) // If this fails, the next attempt waits until the claim expires.
}

func (c *Claim) end(change func(*bucket, *entry)) error {
	ctx, cancel := context.WithTimeout(c.store.lifetime, storeAnswerTimeout)
	defer cancel()

	isCurrent := false
	err := c.store.change(ctx, &c.record, func(b *bucket) bool {
		e := b.find(c.name)
		isCurrent = e != nil && e.attemptNumber == c.attempt
		if isCurrent {
			change(b, e)
		}

		return isCurrent
	})
	if err == nil && !isCurrent {
		return errTakenOver
	}

	return err
}
