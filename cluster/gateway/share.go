package gateway

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/remote/protocol"
	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// What causes as much work as so many bytes that travel.
const (
	chunkWork     = 512
	notifyWork    = quota.Unit / 2
	changeWork    = quota.Unit / 4
	sessionWork   = 2 * quota.Unit
	signatureWork = quota.Unit / 2
	ticketWork    = 3 * quota.Unit // the leader is asked
	// A list of keys is collected from all silos. Each of its bytes counts keyWeight times.
	keyWeight = 32
	// A fetch or a hand-in names a variable in few bytes. So each of its first syncBytes bytes counts syncWeight times.
	syncBytes, syncWeight = 32 << 10, 96
)

// maxPause bounds the pause before a welcome. The requests that follow wait for the rest.
const maxPause = 2 * time.Second

// readTime is how long a read may keep its place. A slow read is seldom one that only waits: its answer is large.
const readTime = 250 * time.Millisecond

// A pause is looked at again after lookAgain, or a quarter of the time that it has lasted.
const lookAgain = 100 * time.Millisecond

// A session needs one number for its ids. It gets another each numberTime, and may save up numberBurst.
const numberTime, numberBurst = 100 * time.Millisecond, 64

// share is one session's way to the account of its principal. All that the session receives passes it, as its session.Meter.
// A nil share bounds nothing.
type share struct {
	quotas    *Quotas
	account   *quota.Account
	principal string

	mu      sync.Mutex
	numbers quota.Bucket
}

// open takes a session for a principal, until close.
func (q *Quotas) open(ctx context.Context, principal string) (*share, *wire.OverQuota) {
	if q == nil {
		return nil, nil
	}
	s, over := q.openUnpaced(principal)
	ctx, cancel := context.WithTimeout(ctx, maxPause)
	defer cancel()
	s.worked(ctx, sessionWork)
	return s, over
}

// openUnpaced is open without the work of a session.
func (q *Quotas) openUnpaced(principal string) (*share, *wire.OverQuota) {
	var own Quota
	if q.config.Of != nil {
		own = q.config.Of(principal)
	}
	account, over := q.book.Open(principal, own.or(q.config.Each), time.Now())
	s := &share{quotas: q, account: account, principal: principal}
	if s.refusal(over) != nil {
		return nil, over
	}
	return s, nil
}

func (s *share) close() { s.give(quota.Sessions) }

// refusal makes an error of a refusal, which may be nil. Metrics do not say whose it is, so the log does.
func (s *share) refusal(over *wire.OverQuota) error {
	if over == nil {
		return nil
	}
	if s.account.Report(time.Now()) {
		// The caller may hold a lock that all sessions need.
		go s.quotas.config.Logger.Warn("a principal has used up a quota. If it needs more, set Config.QuotaOf", "principal", s.principal, "quota", over.Quota)
	}
	return over
}

// take takes one of a resource, until give.
func (s *share) take(r quota.Resource) error {
	if s == nil {
		return nil
	}
	return s.refusal(s.account.Take(r, 1))
}

func (s *share) give(r quota.Resource) {
	if s != nil {
		s.account.Give(r, 1)
	}
}

// large waits, until ctx ends, for the principal's turn at the tokens of large variables. It leaves a quarter of them to others.
func (s *share) large(ctx context.Context) (release func()) {
	if s != nil {
		tokens := s.account.Tokens(maxLarge * 3 / 4)
		select {
		case tokens <- struct{}{}:
			return func() { <-tokens }
		case <-ctx.Done():
		}
	}
	return func() {}
}

// Take implements session.Budget.
func (s *share) Take(bytes int) error { return s.refusal(s.account.Take(quota.Memory, int64(bytes))) }

// Give implements session.Budget.
func (s *share) Give(bytes int) { s.account.Give(quota.Memory, int64(bytes)) }

// Received implements session.Meter.
func (s *share) Received(bytes, chunks int) session.Pause {
	return s.until(s.account.Work(int64(bytes+max(chunks, 1)*chunkWork), time.Now()))
}

// Sends implements session.Meter.
func (s *share) Sends(bytes int) session.Pause {
	return s.until(s.account.Sends(int64(bytes), time.Now()))
}

// Notified implements session.Meter.
func (s *share) Notified(_ session.Service, bytes int) session.Pause {
	return s.until(s.account.Notified(int64(notifyWork+syncWeight*min(bytes, syncBytes)), time.Now()))
}

// until returns the pause before a turn.
func (s *share) until(turn quota.Turn) session.Pause {
	if !turn.Waits() {
		return nil
	}
	began := time.Now()
	return func() time.Duration {
		now := time.Now()
		d := min(turn.Wait(now), max(lookAgain, now.Sub(began)/4))
		s.quotas.paced.Add(int64(d))
		return d
	}
}

// await waits for a turn, or until ctx ends.
func (s *share) await(ctx context.Context, turn quota.Turn) {
	for pause := s.until(turn); pause != nil && ctx.Err() == nil; {
		d := pause()
		if d <= 0 {
			return
		}
		backoff.Sleep(ctx, d)
	}
}

// Serve implements session.Meter.
func (s *share) Serve(ctx context.Context, service session.Service, b []byte, handle func(context.Context, []byte) ([]byte, error)) (answer []byte, err error) {
	switch service {
	case session.ServicePast: // An idle client asks that. It is cheap, and its frames are paced.
		return handle(ctx, b)
	case session.ServiceCalls:
		actor.DeepStack()
	}
	kind, op := classify(service, b)
	return s.serve(ctx, service, kind, op, b, handle)
}

// serve is Serve for a request that is classified.
func (s *share) serve(ctx context.Context, service session.Service, kind quota.Resource, op protocol.Op, b []byte,
	handle func(context.Context, []byte) ([]byte, error)) (answer []byte, err error) {
	now := time.Now()
	place, over := s.account.Begin(kind, int64(len(b)), now)
	if over != nil {
		return nil, s.refusal(over)
	}
	defer s.account.End(kind, int64(len(b)))
	if err := s.refusal(s.spend(op, len(b), now)); err != nil {
		if place != nil {
			place.Leave()
		}
		return nil, err
	}
	var ahead int64
	if place != nil {
		if service == session.ServiceViews || kind == quota.Calls && service == session.ServiceVariables && op != protocol.Mutate {
			place.Time = readTime
		}
		var leave func()
		ahead, leave, err = s.enter(ctx, place, now)
		if err != nil {
			return nil, err
		}
		defer leave()
	}
	answer, err = handle(ctx, b)
	work := int64(len(answer))
	if op == protocol.Keys {
		work *= keyWeight
	} else if service == session.ServiceTicket {
		work += ticketWork
	}
	if work > chunkWork || ahead > 0 {
		s.account.Answered(work, ahead, time.Now())
	}
	return answer, err
}

// enter waits for a place, and there for the request's turn. It returns what it has counted for the answer.
func (s *share) enter(ctx context.Context, place *quota.Place, since time.Time) (ahead int64, leave func(), err error) {
	if place.Ready != nil {
		select {
		case <-place.Ready:
			s.quotas.paced.Add(int64(time.Since(since)))
		case <-ctx.Done():
		}
	}
	var turn quota.Turn
	if ctx.Err() == nil {
		turn, ahead = s.account.Request(time.Now())
	}
	if s.await(ctx, turn); ctx.Err() != nil {
		place.Leave()
		s.account.Answered(0, ahead, time.Now())
		return 0, nil, fmt.Errorf("%w while the silo served other principals: %w", ctx.Err(), wire.ErrOverloaded)
	}
	began, timer := time.Now(), time.AfterFunc(place.Time, place.Leave)
	return ahead, func() {
		timer.Stop()
		now := time.Now()
		place.Served(now.Sub(began), turn.Waits(), now)
	}, nil
}

// spend counts what a request leaves behind.
func (s *share) spend(op protocol.Op, bytes int, now time.Time) *wire.OverQuota {
	switch op {
	case protocol.Mutate:
		return s.account.Spend(quota.Written, int64(bytes), now)
	case protocol.Register:
		s.mu.Lock()
		wait := s.numbers.Take(numberTime, numberBurst*numberTime, now)
		s.mu.Unlock()
		if wait > 0 {
			return s.account.Refuse(quota.Entries, wait)
		}
		fallthrough
	case protocol.Outcome, protocol.End:
		return s.account.Spend(quota.Entries, 1, now)
	}
	return nil
}

// classify says what a request counts as. Of one about variables or the ledger it returns the Op that protocol.DecodeRequest finds, if
// that succeeds. A read that waits for a change is a reader.
func classify(service session.Service, b []byte) (kind quota.Resource, op protocol.Op) {
	const opField, tailField = 1, 19
	tail := false
	switch service {
	case session.ServiceAtomic:
		return quota.Blocks, 0
	case session.ServiceLedger, session.ServiceVariables:
		_ = wire.EachField(b, func(f wire.Field) (err error) {
			switch f.Number {
			case opField:
				op, err = wire.DecodeUint[protocol.Op](f)
			case tailField:
				tail, err = f.Bool()
			}
			return err
		})
	}
	if tail && op == protocol.Read {
		return quota.Readers, op
	}
	return quota.Calls, op
}
