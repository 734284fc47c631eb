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

// This file charges all that a session does to the account of its principal (package quota). The session calls a
// sessionQuota as its session.Meter and session.Budget; a Visitor calls it directly. There are two mechanisms. A limit
// refuses a request with a *wire.OverQuota. Pacing only delays, and only while other principals compete: work, counted in
// bytes, waits for its turn (quota.Turn), and a request waits for one of a few permits (quota.Place).
//
// Account.Begin gives a request a permit only if it is to be paced. The request waits for the permit and then for its turn, and
// runs. It gives the permit up when it ends, or after Place.Time if that is sooner. The size of the answer is known only
// afterwards, so an estimate is charged first (ahead), and Account.Answered corrects it.

// The cost of each kind of work, as a number of bytes that would cost as much to move.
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

// readTime is how long a read may keep its permit. A slow read is seldom one that only waits: its answer is large.
const readTime = 250 * time.Millisecond

// A pause is looked at again after lookAgain, or a quarter of the time that it has lasted.
const lookAgain = 100 * time.Millisecond

// A session needs one number for its ids. It gets another each numberTime, and may save up numberBurst.
const numberTime, numberBurst = 100 * time.Millisecond, 64

// sessionQuota connects one session with the account of its principal. A nil sessionQuota bounds nothing.
type sessionQuota struct {
	quotas    *Quotas
	account   *quota.Account
	principal string

	mu      sync.Mutex
	numbers quota.Bucket
}

// open counts one more session of a principal, until close. It may pace the caller for up to maxPause.
func (q *Quotas) open(ctx context.Context, principal string) (*sessionQuota, *wire.OverQuota) {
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
func (q *Quotas) openUnpaced(principal string) (*sessionQuota, *wire.OverQuota) {
	var own Quota
	if q.config.Of != nil {
		own = q.config.Of(principal)
	}

	account, over := q.book.Open(principal, own.or(q.config.Each), time.Now())
	s := &sessionQuota{quotas: q, account: account, principal: principal}
	if s.refusal(over) != nil {
		return nil, over
	}

	return s, nil
}

func (s *sessionQuota) close() { s.give(quota.Sessions) }

// refusal returns over as an error, and nil for nil. Metrics do not name the principal, so it logs that now and then.
func (s *sessionQuota) refusal(over *wire.OverQuota) error {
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
func (s *sessionQuota) take(r quota.Resource) error {
	if s == nil {
		return nil
	}
	return s.refusal(s.account.Take(r, 1))
}

func (s *sessionQuota) give(r quota.Resource) {
	if s != nil {
		s.account.Give(r, 1)
	}
}

// large waits until this principal may be sent another large variable, or ctx ends. One principal gets three quarters of
// maxLarge at most.
func (s *sessionQuota) large(ctx context.Context) (release func()) {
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
func (s *sessionQuota) Take(bytes int) error {
	return s.refusal(s.account.Take(quota.Memory, int64(bytes)))
}

// Give implements session.Budget.
func (s *sessionQuota) Give(bytes int) { s.account.Give(quota.Memory, int64(bytes)) }

// Received implements session.Meter.
func (s *sessionQuota) Received(bytes, chunks int) session.Pause {
	return s.until(s.account.Work(int64(bytes+max(chunks, 1)*chunkWork), time.Now()))
}

// Sends implements session.Meter.
func (s *sessionQuota) Sends(bytes int) session.Pause {
	return s.until(s.account.Sends(int64(bytes), time.Now()))
}

// Notified implements session.Meter.
func (s *sessionQuota) Notified(_ session.Service, bytes int) session.Pause {
	return s.until(s.account.Notified(int64(notifyWork+syncWeight*min(bytes, syncBytes)), time.Now()))
}

// until returns a pause that lasts until a turn has come.
func (s *sessionQuota) until(turn quota.Turn) session.Pause {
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
func (s *sessionQuota) await(ctx context.Context, turn quota.Turn) {
	for pause := s.until(turn); pause != nil && ctx.Err() == nil; {
		d := pause()
		if d <= 0 {
			return
		}
		backoff.Sleep(ctx, d)
	}
}

// Serve implements session.Meter.
func (s *sessionQuota) Serve(ctx context.Context, service session.Service, b []byte,
	handle func(context.Context, []byte) ([]byte, error)) (answer []byte, err error) {
	switch service {
	case session.ServicePast: // An idle client asks that. It is cheap, and its frames are paced.
		return handle(ctx, b)
	case session.ServiceCalls:
		actor.DeepStack()
	}

	kind, op := classify(service, b)
	return s.serve(ctx, service, kind, op, b, handle)
}

// serve counts a request against the limits, paces it, calls handle, and charges the size of the answer.
func (s *sessionQuota) serve(ctx context.Context, service session.Service, kind quota.Resource, op protocol.Op, b []byte,
	handle func(context.Context, []byte) ([]byte, error)) (answer []byte, err error) {
	now := time.Now()
	permit, over := s.account.Begin(kind, int64(len(b)), now)
	if over != nil {
		return nil, s.refusal(over)
	}
	defer s.account.End(kind, int64(len(b)))

	if err := s.refusal(s.spend(op, len(b), now)); err != nil {
		if permit != nil {
			permit.Leave()
		}
		return nil, err
	}

	var ahead int64
	if permit != nil {
		// These are the reads of views and variables, without those that wait for a change.
		if service == session.ServiceViews || kind == quota.Calls && service == session.ServiceVariables && op != protocol.Mutate {
			permit.Time = readTime
		}

		var leave func()
		ahead, leave, err = s.enter(ctx, permit, now)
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

// enter waits for the permit, and then for the request's turn. Ahead is the work that was charged for the answer in advance.
func (s *sessionQuota) enter(ctx context.Context, permit *quota.Place, since time.Time) (ahead int64, leave func(), err error) {
	if permit.Ready != nil {
		select {
		case <-permit.Ready:
			s.quotas.paced.Add(int64(time.Since(since)))
		case <-ctx.Done():
		}
	}

	var turn quota.Turn
	if ctx.Err() == nil {
		turn, ahead = s.account.Request(time.Now())
	}

	s.await(ctx, turn)
	if ctx.Err() != nil {
		permit.Leave()
		s.account.Answered(0, ahead, time.Now())
		return 0, nil, fmt.Errorf("%w while the silo served other principals: %w", ctx.Err(), wire.ErrOverloaded)
	}

	began := time.Now()
	timer := time.AfterFunc(permit.Time, permit.Leave)
	return ahead, func() {
		timer.Stop()
		now := time.Now()
		permit.Served(now.Sub(began), turn.Waits(), now)
	}, nil
}

// spend counts what a request will leave stored: the bytes of a write, or an entry of the ledger.
func (s *sessionQuota) spend(op protocol.Op, bytes int, now time.Time) *wire.OverQuota {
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

// classify says which resource a request counts against, without decoding all of it. For variables and the ledger it also
// returns the Op, the same as protocol.DecodeRequest would. A read that waits for a change counts as a reader.
func classify(service session.Service, b []byte) (kind quota.Resource, op protocol.Op) {
	// The numbers of the fields Op and Tail of protocol.Request.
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
