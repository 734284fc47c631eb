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

// This file charges everything that a session does to the account of its principal (package quota). The session calls a
// sessionQuota as its session.Meter and session.Budget; a Visitor calls it directly. There are two mechanisms. A limit refuses a
// request with a *wire.OverQuota. Throttling only delays, and only while other principals compete: work, counted in
// bytes, waits for its turn, the time at which it may proceed (quota.Turn, unrelated to the turn of a grain), and a request waits
// for one of a few permits (quota.Place).
//
// Account.Begin gives a request a permit only if it must be throttled. The request waits for the permit and then for its turn, and
// runs. It releases the permit when it ends, or after Place.Time if that is sooner. The size of the answer is known only
// afterwards, so an estimate is charged first (precharged), and Account.Answered corrects it.

// The cost of each kind of work, as a number of bytes that would cost as much to transfer.
const (
	chunkWork     = 512
	notifyWork    = quota.Unit / 2
	changeWork    = quota.Unit / 4
	sessionWork   = 2 * quota.Unit
	signatureWork = quota.Unit / 2
	ticketWork    = 3 * quota.Unit // a ticket for peers (peers.go) requires a request to the leader
	// A list of keys is collected from all silos. Each of its bytes counts keyWeight times.
	keyWeight = 32
	// A fetch or a push needs few bytes for each variable that it causes work for. So each of its first syncBytes bytes counts
	// syncWeight times.
	syncBytes, syncWeight = 32 << 10, 96
)

// maxWelcomeDelay limits the throttling delay before the silo completes the handshake of a session. The requests that follow wait
// for the rest of the delay.
const maxWelcomeDelay = 2 * time.Second

// readPermitTime is how long a read may keep its permit. A slow read is rarely just waiting: usually its answer is large.
const readPermitTime = 250 * time.Millisecond

// A throttling delay is re-evaluated after throttlePollInterval, or after a quarter of the time that it has lasted so far if that is
// longer.
const throttlePollInterval = 100 * time.Millisecond

// A session needs one client number from the ledger, with which the ids of its calls and transactions begin. It gets another number
// every numberInterval, in bursts of up to numberBurst.
const numberInterval, numberBurst = 100 * time.Millisecond, 64

// sessionQuota connects one session with the account of its principal. A nil sessionQuota imposes no limits.
type sessionQuota struct {
	quotas    *Quotas
	account   *quota.Account
	principal string

	mu      sync.Mutex
	numbers quota.Bucket
}

// open counts one more session of a principal, until close. It may throttle the caller for up to maxWelcomeDelay.
func (q *Quotas) open(ctx context.Context, principal string) (*sessionQuota, *wire.OverQuota) {
	if q == nil {
		return nil, nil
	}

	s, overQuota := q.openUnthrottled(principal)
	ctx, cancel := context.WithTimeout(ctx, maxWelcomeDelay)
	defer cancel()

	s.chargeAndWait(ctx, sessionWork)
	return s, overQuota
}

// openUnthrottled is like open, but does not charge the work of opening a session.
func (q *Quotas) openUnthrottled(principal string) (*sessionQuota, *wire.OverQuota) {
	var own Quota
	if q.config.Of != nil {
		own = q.config.Of(principal)
	}

	account, overQuota := q.accounts.Open(principal, own.withDefaults(q.config.Each), time.Now())
	s := &sessionQuota{quotas: q, account: account, principal: principal}
	if s.refusal(overQuota) != nil {
		return nil, overQuota
	}

	return s, nil
}

func (s *sessionQuota) close() { s.release(quota.Sessions) }

// refusal converts overQuota to an error, which is nil if overQuota is nil. Metrics do not name the principal, so refusal
// occasionally logs it.
func (s *sessionQuota) refusal(overQuota *wire.OverQuota) error {
	if overQuota == nil {
		return nil
	}

	if s.account.Report(time.Now()) {
		// The caller may hold a lock that all sessions need.
		go s.quotas.config.Logger.Warn("a principal has used up a quota. If it needs more, set Config.QuotaOf",
			"principal", s.principal, "quota", overQuota.Quota)
	}

	return overQuota
}

// acquire acquires one unit of a resource, until release is called.
func (s *sessionQuota) acquire(r quota.Resource) error {
	if s == nil {
		return nil
	}
	return s.refusal(s.account.Take(r, 1))
}

func (s *sessionQuota) release(r quota.Resource) {
	if s != nil {
		s.account.Give(r, 1)
	}
}

// acquireLargeSemaphore waits until this principal may be sent another large variable, or ctx ends. One principal gets three
// quarters of maxLarge at most.
func (s *sessionQuota) acquireLargeSemaphore(ctx context.Context) (release func()) {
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
	return s.pauseUntil(s.account.Work(int64(bytes+max(chunks, 1)*chunkWork), time.Now()))
}

// Sends implements session.Meter.
func (s *sessionQuota) Sends(bytes int) session.Pause {
	return s.pauseUntil(s.account.Sends(int64(bytes), time.Now()))
}

// Notified implements session.Meter.
func (s *sessionQuota) Notified(_ session.Service, bytes int) session.Pause {
	return s.pauseUntil(s.account.Notified(int64(notifyWork+syncWeight*min(bytes, syncBytes)), time.Now()))
}

// pauseUntil returns a session.Pause that lasts until the turn has come.
func (s *sessionQuota) pauseUntil(turn quota.Turn) session.Pause {
	if !turn.Waits() {
		return nil
	}

	start := time.Now()
	return func() time.Duration {
		now := time.Now()
		d := min(turn.Wait(now), max(throttlePollInterval, now.Sub(start)/4))
		s.quotas.throttled.Add(int64(d))
		return d
	}
}

// await waits for a turn, or until ctx ends.
func (s *sessionQuota) await(ctx context.Context, turn quota.Turn) {
	for pause := s.pauseUntil(turn); pause != nil && ctx.Err() == nil; {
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
	case session.ServicePast: // An idle client sends this request. It is cheap, and its frames are throttled.
		return handle(ctx, b)
	case session.ServiceCalls:
		actor.DeepStack()
	}

	kind, op := classify(service, b)
	return s.serve(ctx, service, kind, op, b, handle)
}

// serve counts a request against the limits, throttles it, calls handle, and charges the size of the answer.
func (s *sessionQuota) serve(ctx context.Context, service session.Service, kind quota.Resource, op protocol.Op, b []byte,
	handle func(context.Context, []byte) ([]byte, error)) (answer []byte, err error) {
	now := time.Now()
	permit, overQuota := s.account.Begin(kind, int64(len(b)), now)
	if overQuota != nil {
		return nil, s.refusal(overQuota)
	}
	defer s.account.End(kind, int64(len(b)))

	if err := s.refusal(s.spend(op, len(b), now)); err != nil {
		if permit != nil {
			permit.Leave()
		}
		return nil, err
	}

	var precharged int64
	if permit != nil {
		// These are the reads of views and variables, except the reads that wait for a change.
		if service == session.ServiceViews || kind == quota.Calls && service == session.ServiceVariables && op != protocol.Mutate {
			permit.Time = readPermitTime
		}

		var release func()
		precharged, release, err = s.awaitPermit(ctx, permit, now)
		if err != nil {
			return nil, err
		}
		defer release()
	}

	answer, err = handle(ctx, b)
	work := int64(len(answer))
	if op == protocol.Keys {
		work *= keyWeight
	} else if service == session.ServiceTicket {
		work += ticketWork
	}

	if work > chunkWork || precharged > 0 {
		s.account.Answered(work, precharged, time.Now())
	}

	return answer, err
}

// awaitPermit waits for the permit, and then for the request's turn. The result precharged is the work that was charged for the
// answer in advance.
func (s *sessionQuota) awaitPermit(ctx context.Context, permit *quota.Place, since time.Time) (precharged int64, release func(), err error) {
	if permit.Ready != nil {
		select {
		case <-permit.Ready:
			s.quotas.throttled.Add(int64(time.Since(since)))
		case <-ctx.Done():
		}
	}

	var turn quota.Turn
	if ctx.Err() == nil {
		turn, precharged = s.account.Request(time.Now())
	}

	s.await(ctx, turn)
	if ctx.Err() != nil {
		permit.Leave()
		s.account.Answered(0, precharged, time.Now())
		return 0, nil, fmt.Errorf("%w while the silo served other principals: %w", ctx.Err(), wire.ErrOverloaded)
	}

	start := time.Now()
	timer := time.AfterFunc(permit.Time, permit.Leave)
	return precharged, func() {
		timer.Stop()
		now := time.Now()
		permit.Served(now.Sub(start), turn.Waits(), now)
	}, nil
}

// spend counts what a request will leave stored: the bytes of a write, or an entry of the ledger.
func (s *sessionQuota) spend(op protocol.Op, bytes int, now time.Time) *wire.OverQuota {
	switch op {
	case protocol.Mutate:
		return s.account.Spend(quota.Written, int64(bytes), now)
	case protocol.Register:
		s.mu.Lock()
		wait := s.numbers.Take(numberInterval, numberBurst*numberInterval, now)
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

// classify returns which resource a request counts against, without decoding all of it. For variables and the ledger it also
// returns the Op, the same as protocol.DecodeRequest would. A read that waits for a change counts against Quota.Readers.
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
