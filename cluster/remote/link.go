package remote

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/session"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// One goroutine (maintain) runs from Keep until Close. In each round it tries each URL once, stays with the first session that it
// gets, and then backs off before the next round. Only that goroutine changes the state (setState). Other goroutines wait for a
// session in await, and can end the backoff with skipBackoff.

// ErrOffline is session.ErrOffline.
var ErrOffline = session.ErrOffline

// Refused is the error of a session that a silo does not admit. Its field Reason is a session.Reason, and Detail is the silo's
// explanation.
type Refused = session.Refused

var (
	errConnecting = fmt.Errorf("no silo has answered yet: %w", ErrOffline)
	errClosed     = fmt.Errorf("the connection to the silos has been closed permanently: %w", ErrOffline)
)

// Link keeps one session with a silo. Its methods may be called from any goroutine.
type Link struct {
	config Config
	urls   []string
	engine *engine

	lifetime context.Context
	cancel   context.CancelFunc
	done     chan struct{} // closed when maintain has returned
	retryNow chan struct{} // capacity one; signals that a caller wants an attempt now
	once     sync.Once

	mu                         sync.Mutex
	siloSession                *siloSession  // nil while offline
	offlineErr                 error         // nil while online
	lastRound, lastFailedRound uint64        // the numbers of the last round that has begun, and of the last one that has failed
	changed                    chan struct{} // closed and replaced when any of these changes
	cancelAttempt              func()        // cancels the current connection attempt
}

// Keep returns a link at once, which connects in the background and again whenever its session ends. Close ends it.
// The only error is a *ConfigError.
func Keep(c Config) (*Link, error) {
	urls, err := c.urls()
	if err != nil {
		return nil, err
	}

	if c.Dial == nil {
		c.Dial = session.Dial
	}
	if c.Patience <= 0 {
		c.Patience = 3 * time.Second
	}

	l := &Link{
		config: c, urls: urls, offlineErr: errConnecting,
		done: make(chan struct{}), retryNow: make(chan struct{}, 1), changed: make(chan struct{}),
	}

	l.lifetime, l.cancel = context.WithCancel(context.Background())
	l.engine = newEngine(l)
	go l.maintain()

	return l, nil
}

// Engine returns the engine that runs calls, transactions and operations through the link.
func (l *Link) Engine() wire.Engine { return l.engine }

// Barred returns a wire.ErrOtherCluster from the time Config.Attach returns that error until the link is online again.
func (l *Link) Barred() error { return l.engine.Barred() }

// State reports whether the link is online, and if not, why: an error that is ErrOffline, or a *Refused. If Config.Attach
// or Config.Token has failed, it wraps their error.
func (l *Link) State() (online bool, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	sess, cause := l.state()
	return sess != nil, cause
}

// state returns the session, or why there is none. The caller holds mu.
func (l *Link) state() (*siloSession, error) {
	switch {
	case l.lifetime.Err() != nil:
		return nil, errClosed
	case l.siloSession.isUp():
		return l.siloSession, nil
	case l.siloSession != nil:
		return nil, endedError(l.siloSession)
	}

	return nil, l.offlineErr
}

// Await waits until the link is online. If ctx ends first, the error wraps both its error and that of State.
func (l *Link) Await(ctx context.Context) error {
	_, err := l.await(ctx, func(error) bool { return false })
	return err
}

// AwaitAdmission is Await, but also returns when the silos refuse this node with a permanent refusal.
func (l *Link) AwaitAdmission(ctx context.Context) error {
	_, err := l.await(ctx, isPermanent)
	return err
}

// Try returns nil if the link is online, or comes online during one immediate attempt at each URL. Otherwise it returns the error
// of State.
func (l *Link) Try(ctx context.Context) error {
	l.mu.Lock()
	sess, _ := l.state()
	roundAtStart := l.lastRound
	l.mu.Unlock()

	if sess != nil {
		return nil
	}

	l.skipBackoff()
	_, err := l.await(ctx, func(error) bool { return l.lastFailedRound > roundAtStart })
	return err
}

// await waits for a session until ctx ends, or shouldStop returns true. shouldStop is called under mu, with the reason why the
// link is offline.
func (l *Link) await(ctx context.Context, shouldStop func(cause error) bool) (*siloSession, error) {
	for {
		l.mu.Lock()
		sess, cause := l.state()
		done := sess != nil || l.lifetime.Err() != nil || shouldStop(cause)
		changed := l.changed
		l.mu.Unlock()

		if done {
			return sess, cause
		}

		select {
		case <-changed:
		case <-l.lifetime.Done():
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ctx.Err(), cause)
		}
	}
}

// checkSize returns an error if the link is online and a message of this size is too large for the silo.
func (l *Link) checkSize(size int) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.siloSession == nil {
		return nil
	}

	return l.siloSession.checkSize(size)
}

// Retry makes the link reconnect immediately if it has failed with a permanent refusal. Call it when the cause has been fixed.
func (l *Link) Retry() {
	if _, cause := l.State(); isPermanent(cause) {
		l.skipBackoff()
	}
}

// skipBackoff ends the delay before the next attempt.
func (l *Link) skipBackoff() {
	select {
	case l.retryNow <- struct{}{}:
	default:
	}
}

// handleNetworkOnline begins a new attempt at once. An attempt that has begun without a network may hang until it times out.
func (l *Link) handleNetworkOnline() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.cancelAttempt != nil {
		l.cancelAttempt()
	}

	l.skipBackoff()
}

// Close ends the link, and returns after the last call of a detach function from Config.Attach. It waits up to 5 seconds for
// one-way calls that are in flight.
func (l *Link) Close() error {
	l.once.Do(func() {
		l.engine.close()
		l.cancel()
	})

	<-l.done
	return nil
}

// maintain connects until the link is closed.
func (l *Link) maintain() {
	defer close(l.done)
	defer onOnline(l.handleNetworkOnline)()

	outageStart := time.Now()
	next := 0
	for l.lifetime.Err() == nil {
		sess, err := l.connectAny(&next)
		if err == nil {
			onlineSince := time.Now()

			// If the silo has stopped answering or has refused the session, the next round begins with the next URL.
			err = l.stayOnline(sess)
			if !errors.Is(err, session.ErrSilent) && !errors.As(err, new(*Refused)) {
				next = (next + len(l.urls) - 1) % len(l.urls) // The same silo first: it has this node's observers (callbacks for grains).
			}
			if time.Since(onlineSince) > time.Second { // Sessions that end at once count as one outage.
				outageStart = time.Now()
			}
		}

		delay := time.NewTimer(backoff(time.Since(outageStart), err))
		select {
		case <-delay.C:
		case <-l.retryNow:
		case <-l.lifetime.Done():
		}

		delay.Stop()
	}
}

// backoff returns the delay before the next round of attempts, given how long the outage has lasted. It is at most half a second
// in the first five minutes, and grows to 15 seconds in two and a half hours. After a permanent refusal it grows sooner.
func backoff(outage time.Duration, cause error) time.Duration {
	const minDelay, earlyMaxDelay, maxDelay = 20 * time.Millisecond, 500 * time.Millisecond, 15 * time.Second
	limit := max(min(minDelay+outage/2, earlyMaxDelay), outage/600)
	if isPermanent(cause) {
		limit = max(limit, outage/2)
	}
	if overQuota, ok := errors.AsType[*wire.OverQuota](cause); ok {
		limit = max(limit, 2*overQuota.Wait)
	}

	limit = min(limit, maxDelay)
	return limit/2 + rand.N(limit/2)
}

// refusal is a *Refused, or an error of Config.Attach that reports whether it is permanent.
type refusal interface {
	error
	Lasting() bool // whether it is permanent
}

func isPermanent(err error) bool {
	refused, ok := errors.AsType[refusal](err)
	return ok && refused.Lasting() || errors.Is(err, wire.ErrOtherCluster)
}

// connectAny tries each URL once, until it has a session. It begins at index *next, and leaves *next just after the last URL that
// it has tried.
func (l *Link) connectAny(next *int) (sess *siloSession, cause error) {
	l.mu.Lock()
	l.lastRound++
	select {
	case <-l.retryNow: // This round satisfies all earlier requests for an attempt.
	default:
	}
	l.mu.Unlock()

	for range l.urls {
		url := l.urls[*next]
		*next = (*next + 1) % len(l.urls)
		sess, err := l.connect(url)
		if err == nil {
			return sess, nil
		}

		if !isPermanent(cause) { // Keep a permanent refusal: it is more informative than another silo being down.
			cause = err
		}
	}

	l.setState(nil, cause)
	return nil, cause
}

// connectTimeout bounds one attempt.
const connectTimeout = 10 * time.Second

// connect returns a started session, or the error that becomes the link's state.
func (l *Link) connect(url string) (*siloSession, error) {
	ctx, cancel := context.WithTimeout(l.lifetime, connectTimeout)
	defer cancel()

	l.mu.Lock()
	l.cancelAttempt = cancel
	l.mu.Unlock()

	c, welcome, err := l.handshake(ctx, url)
	if err != nil {
		return nil, offlineError(url, err)
	}

	// States of variables and views may be far larger than calls.
	s := session.New(c, session.Config{MaxMessage: max(256<<20, 2*welcome.MaxMessage), Panicked: l.logPanic})
	sess := &siloSession{Session: s, Welcome: welcome}
	if l.config.Token != nil {
		s.Handle(session.ServiceToken, func(ctx context.Context, _ []byte) ([]byte, error) {
			token, err := l.config.Token(ctx)
			return []byte(token), err
		})
	}

	if l.config.Attach != nil {
		sess.detach, err = l.config.Attach(s, welcome)
		if err != nil {
			s.Close(err)
			return nil, offlineError(url, err)
		}
	}

	l.engine.attach(sess)
	s.Start()
	return sess, nil
}

func (l *Link) handshake(ctx context.Context, url string) (c session.Conn, w session.Welcome, err error) {
	var hello session.Hello
	if l.config.Token != nil {
		hello.Token, err = l.config.Token(ctx)
		if err != nil {
			return nil, w, fmt.Errorf("getting the token: %w", err)
		}
	}

	c, err = l.config.Dial(ctx, url)
	if err != nil {
		return nil, w, err
	}

	if l.config.Past != nil {
		hello.Seen = l.config.Past()
	}

	w, err = session.Greet(ctx, c, hello)
	if err != nil {
		_ = c.Close() // The connection is useless whether or not this succeeds.
	}

	return c, w, err
}

// stayOnline publishes a session, waits until it ends, and returns why it did.
func (l *Link) stayOnline(sess *siloSession) error {
	l.setState(sess, nil)
	select {
	case <-sess.Context().Done():
	case <-l.lifetime.Done():
		sess.Close(nil)
	}

	if sess.detach != nil {
		sess.detach()
	}

	cause := endedError(sess)
	l.setState(nil, cause)
	return cause
}

// setState changes the state, wakes the waiters, logs, and calls Config.Changed.
func (l *Link) setState(sess *siloSession, cause error) {
	l.mu.Lock()

	// The sessions can be equal only if both are nil, and then neither error is nil.
	hasChanged := sess != l.siloSession || cause.Error() != l.offlineErr.Error()

	// Offline before and after: a round has failed.
	if sess == nil && l.siloSession == nil {
		l.lastFailedRound = l.lastRound
	}

	sessionChanged := sess != l.siloSession
	l.siloSession = sess
	l.offlineErr = cause

	// Silos of another cluster make the link fail all requests (wire.Barrier). With a session, cause is nil, which ends that state.
	isOtherCluster := errors.Is(cause, wire.ErrOtherCluster) && l.Barred() == nil
	if sess != nil || isOtherCluster {
		l.engine.Bar(cause)
	}

	close(l.changed)
	l.changed = make(chan struct{})
	l.mu.Unlock()

	if log := l.config.Logger; log != nil && sessionChanged && l.lifetime.Err() == nil {
		if sess != nil {
			log.Debug("connected to a silo", "principal", sess.Principal)
		} else {
			log.Info("the connection to the silo has ended: connecting again", "why", cause)
		}
	}

	if log := l.config.Logger; log != nil && isOtherCluster {
		log.Error("this client refuses all calls", "why", cause)
	}
	if hasChanged && l.config.Changed != nil {
		l.config.Changed()
	}
}

func (l *Link) logPanic(service session.Service, value any, stack []byte) {
	if log := l.config.Logger; log != nil {
		log.Error("a handler of the session panicked", "service", service, "panic", value, "stack", string(stack))
	}
}

// offlineError returns the state of a link whose operation has failed with err.
func offlineError(operation string, err error) error {
	if errors.As(err, new(*wire.OverQuota)) { // It wraps its *Refused.
		return err
	}
	if refused, ok := errors.AsType[*Refused](err); ok {
		return refused
	}

	return fmt.Errorf("%s: %w: %w", operation, err, ErrOffline)
}

// endedError returns the state of a link whose session has ended.
func endedError(sess *siloSession) error {
	cause := context.Cause(sess.Context())
	if errors.Is(cause, wire.ErrUnknown) { // The state must mean "not sent" (ErrOffline), so strip wire.ErrUnknown and its text.
		cause = errors.New(wire.WithoutFate(cause.Error()))
	}
	return offlineError("the session has ended", cause)
}
