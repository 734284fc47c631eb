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

// One goroutine (keep) runs from Keep until Close. It tries each URL once, which is a round, stays with the first session
// that it gets, and pauses before the next round. Only that goroutine changes the state (set). Others wait for a session in
// await, and can end the pause with skipPause.

// ErrOffline is session.ErrOffline.
var ErrOffline = session.ErrOffline

// Refused is the error of a session that a silo does not admit. Its field Reason is a session.Reason, and Detail is what
// the silo says.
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

	life     context.Context
	end      context.CancelFunc
	done     chan struct{} // closed when keep has returned
	retryNow chan struct{} // one: somebody wants an attempt now
	once     sync.Once

	mu            sync.Mutex
	siloSession   *siloSession  // nil while offline
	why           error         // nil while online
	begun, failed uint64        // the numbers of the last round of attempts, and of the last one that has failed
	changed       chan struct{} // closed and replaced when any of these changes
	giveUp        func()        // ends the attempt that is being made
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
		config: c, urls: urls, why: errConnecting,
		done: make(chan struct{}), retryNow: make(chan struct{}, 1), changed: make(chan struct{}),
	}

	l.life, l.end = context.WithCancel(context.Background())
	l.engine = newEngine(l)
	go l.keep()

	return l, nil
}

// Engine returns what makes calls, blocks and operations through the link.
func (l *Link) Engine() wire.Engine { return l.engine }

// Barred returns a wire.ErrOtherCluster from when Config.Attach has returned one until the link is online again.
func (l *Link) Barred() error { return l.engine.Barred() }

// State says whether the link is online, and if not, why: an error that is ErrOffline, or a *Refused. If Config.Attach
// or Config.Token has failed, it wraps their error.
func (l *Link) State() (online bool, why error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, why := l.state()
	return n != nil, why
}

// state returns the session, or why there is none. The caller holds mu.
func (l *Link) state() (*siloSession, error) {
	switch {
	case l.life.Err() != nil:
		return nil, errClosed
	case l.siloSession.isUp():
		return l.siloSession, nil
	case l.siloSession != nil:
		return nil, ended(l.siloSession)
	}

	return nil, l.why
}

// Await waits until the link is online. If ctx ends first, the error wraps both its error and that of State.
func (l *Link) Await(ctx context.Context) error {
	_, err := l.await(ctx, func(error) bool { return false })
	return err
}

// AwaitAdmission is Await, but also returns when the silos refuse this node for a reason that lasts.
func (l *Link) AwaitAdmission(ctx context.Context) error {
	_, err := l.await(ctx, isLasting)
	return err
}

// Try returns nil if the link is online, or is after one attempt at each URL, made now. Else it returns the error of
// State.
func (l *Link) Try(ctx context.Context) error {
	l.mu.Lock()
	n, _ := l.state()
	begun := l.begun
	l.mu.Unlock()

	if n != nil {
		return nil
	}

	l.skipPause()
	_, err := l.await(ctx, func(error) bool { return l.failed > begun })
	return err
}

// await waits for a session until ctx ends, or enough says so. Enough is called under mu, with the link's state.
func (l *Link) await(ctx context.Context, enough func(why error) bool) (*siloSession, error) {
	for {
		l.mu.Lock()
		n, why := l.state()
		over := n != nil || l.life.Err() != nil || enough(why)
		changed := l.changed
		l.mu.Unlock()

		if over {
			return n, why
		}

		select {
		case <-changed:
		case <-l.life.Done():
		case <-ctx.Done():
			return nil, fmt.Errorf("%w: %w", ctx.Err(), why)
		}
	}
}

// fits refuses a message that is too large for the silo, if the link is online.
func (l *Link) fits(size int) error {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.siloSession == nil {
		return nil
	}

	return l.siloSession.fits(size)
}

// Retry has the link try again at once if it has failed for a reason that lasts. Call it when that reason is gone.
func (l *Link) Retry() {
	if _, why := l.State(); isLasting(why) {
		l.skipPause()
	}
}

// skipPause cuts the pause before the next attempt short.
func (l *Link) skipPause() {
	select {
	case l.retryNow <- struct{}{}:
	default:
	}
}

// networkIsBack begins a new attempt at once. One that has begun without a network may hang until its time is over.
func (l *Link) networkIsBack() {
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.giveUp != nil {
		l.giveUp()
	}

	l.skipPause()
}

// Close ends the link, after its last detach. It waits up to 5 seconds for one-way calls that are on their way.
func (l *Link) Close() error {
	l.once.Do(func() {
		l.engine.close()
		l.end()
	})

	<-l.done
	return nil
}

// keep connects until the link is closed.
func (l *Link) keep() {
	defer close(l.done)
	defer onOnline(l.networkIsBack)()

	since := time.Now()
	next := 0
	for l.life.Err() == nil {
		n, err := l.round(&next)
		if err == nil {
			began := time.Now()

			// After silence or a refusal, the next round begins with the next URL.
			err = l.stayOnline(n)
			if !errors.Is(err, session.ErrSilent) && !errors.As(err, new(*Refused)) {
				next = (next + len(l.urls) - 1) % len(l.urls) // The same silo first: it has this node's observers.
			}
			if time.Since(began) > time.Second { // Sessions that end at once count as one outage.
				since = time.Now()
			}
		}

		pause := time.NewTimer(backoff(time.Since(since), err))
		select {
		case <-pause.C:
		case <-l.retryNow:
		case <-l.life.Done():
		}

		pause.Stop()
	}
}

// backoff is the pause before the next round of attempts, after an outage that has lasted so long. It is at most half a
// second in the first five minutes, and grows to 15 seconds in two and a half hours. After a lasting refusal it grows
// sooner.
func backoff(outage time.Duration, why error) time.Duration {
	const shortest, quick, longest = 20 * time.Millisecond, 500 * time.Millisecond, 15 * time.Second
	most := max(min(shortest+outage/2, quick), outage/600)
	if isLasting(why) {
		most = max(most, outage/2)
	}
	if over, ok := errors.AsType[*wire.OverQuota](why); ok {
		most = max(most, 2*over.Wait)
	}

	most = min(most, longest)
	return most/2 + rand.N(most/2)
}

// refusal is a *Refused, or an error of Config.Attach that says whether it lasts.
type refusal interface {
	error
	Lasting() bool
}

func isLasting(why error) bool {
	refused, ok := errors.AsType[refusal](why)
	return ok && refused.Lasting() || errors.Is(why, wire.ErrOtherCluster)
}

// round tries each URL once, until it has a session. It begins at index *next, and leaves that just after the last URL that
// it has tried.
func (l *Link) round(next *int) (n *siloSession, why error) {
	l.mu.Lock()
	l.begun++
	select {
	case <-l.retryNow: // This round serves whoever has asked so far.
	default:
	}
	l.mu.Unlock()

	for range l.urls {
		url := l.urls[*next]
		*next = (*next + 1) % len(l.urls)
		n, err := l.connect(url)
		if err == nil {
			return n, nil
		}

		if !isLasting(why) { // Keep a lasting refusal: it says more than that another silo is down.
			why = err
		}
	}

	l.set(nil, why)
	return nil, why
}

// connectTime bounds one attempt.
const connectTime = 10 * time.Second

// connect returns a session that has started, or what the link's state is without it.
func (l *Link) connect(url string) (*siloSession, error) {
	ctx, cancel := context.WithTimeout(l.life, connectTime)
	defer cancel()

	l.mu.Lock()
	l.giveUp = cancel
	l.mu.Unlock()

	c, welcome, err := l.greet(ctx, url)
	if err != nil {
		return nil, offline(url, err)
	}

	// States of variables and views may be far larger than calls.
	s := session.New(c, session.Config{MaxMessage: max(256<<20, 2*welcome.MaxMessage), Panicked: l.panicked})
	n := &siloSession{Session: s, Welcome: welcome}
	if l.config.Token != nil {
		s.Handle(session.ServiceToken, func(ctx context.Context, _ []byte) ([]byte, error) {
			token, err := l.config.Token(ctx)
			return []byte(token), err
		})
	}

	if l.config.Attach != nil {
		n.detach, err = l.config.Attach(s, welcome)
		if err != nil {
			s.Close(err)
			return nil, offline(url, err)
		}
	}

	l.engine.attach(n)
	s.Start()
	return n, nil
}

func (l *Link) greet(ctx context.Context, url string) (c session.Conn, w session.Welcome, err error) {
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
		_ = c.Close() // It is of no use either way.
	}

	return c, w, err
}

// stayOnline publishes a session, waits until it ends, and returns why it did.
func (l *Link) stayOnline(n *siloSession) error {
	l.set(n, nil)
	select {
	case <-n.Context().Done():
	case <-l.life.Done():
		n.Close(nil)
	}

	if n.detach != nil {
		n.detach()
	}

	why := ended(n)
	l.set(nil, why)
	return why
}

// set changes the state, wakes those who wait, logs, and calls Config.Changed.
func (l *Link) set(n *siloSession, why error) {
	l.mu.Lock()

	// Equal sessions are both nil here, so neither error is.
	news := n != l.siloSession || why.Error() != l.why.Error()

	// Offline before and after: a round has failed.
	if n == nil && l.siloSession == nil {
		l.failed = l.begun
	}

	flipped := n != l.siloSession
	l.siloSession = n
	l.why = why

	// Silos of another cluster bar the link. A session has no why, and so lifts the bar.
	barred := errors.Is(why, wire.ErrOtherCluster) && l.Barred() == nil
	if n != nil || barred {
		l.engine.Bar(why)
	}

	close(l.changed)
	l.changed = make(chan struct{})
	l.mu.Unlock()

	if log := l.config.Logger; log != nil && flipped && l.life.Err() == nil {
		if n != nil {
			log.Debug("connected to a silo", "principal", n.Principal)
		} else {
			log.Info("the connection to the silo has ended: connecting again", "why", why)
		}
	}

	if log := l.config.Logger; log != nil && barred {
		log.Error("this client refuses all calls", "why", why)
	}
	if news && l.config.Changed != nil {
		l.config.Changed()
	}
}

func (l *Link) panicked(service session.Service, value any, stack []byte) {
	if log := l.config.Logger; log != nil {
		log.Error("a handler of the session panicked", "service", service, "panic", value, "stack", string(stack))
	}
}

// offline is the state of a link that has failed at something.
func offline(what string, err error) error {
	if errors.As(err, new(*wire.OverQuota)) { // It wraps its *Refused.
		return err
	}
	if refused, ok := errors.AsType[*Refused](err); ok {
		return refused
	}

	return fmt.Errorf("%s: %w: %w", what, err, ErrOffline)
}

// ended is the state of a link whose session has ended.
func ended(n *siloSession) error {
	cause := context.Cause(n.Context())
	if errors.Is(cause, wire.ErrUnknown) { // The state says that nothing is sent.
		cause = errors.New(wire.WithoutFate(cause.Error()))
	}
	return offline("the session has ended", cause)
}
