package discovery

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// Discovery over NATS has two sides. An announcer publishes a silo's address on the subject "here", and answers the queries on
// "who". A listener publishes a query on "who", and keeps each address that it receives until its TTL expires. Seeds uses a
// listener once, and Watch keeps one open. Only the caller's goroutine touches a listener: messages reach it through a channel.

// NATS yields the silos that announce themselves on a subject of a NATS server, under the name of their cluster. The server
// stores nothing, so it needs neither JetStream (the persistence layer of NATS) nor a key-value bucket. A client publishes a
// query, and every running silo answers. Each silo also repeats its announcement three times per TTL. Listeners forget a silo
// that has been silent for its TTL.
//
// The subjects are martinelli.silos.NAME.who, for queries, and martinelli.silos.NAME.here, for announcements. Whoever can publish
// on them can send clients and silos to any address: so restrict that with the server's permissions.
//
// Clients send a query instead of reading a bucket, because a bucket would have to be replicated, and would remember dead silos.
// The price is a wait of up to a second for the first answer, and of 150 ms after the last.
type NATS struct {
	// Servers are the URLs of one or more servers of one NATS cluster: nats://user:password@host:port, or tls:// in
	// place of nats:// for an encrypted connection.
	Servers []string
	// Name is the name of the cluster: letters, digits, hyphens and underscores.
	Name string
	// TTL is how long an announcement is valid, from 1 second to 10 minutes. Default 15 seconds.
	TTL time.Duration
	// Options are added to the options of each connection, for example certificates and credentials.
	Options []nats.Option
}

const (
	minTTL     = time.Second
	maxTTL     = 10 * time.Minute
	defaultTTL = 15 * time.Second

	// A query waits firstAnswerTimeout for the first answer, and nextAnswerTimeout for each further one.
	firstAnswerTimeout = time.Second
	nextAnswerTimeout  = 150 * time.Millisecond
	// connectTimeout bounds the wait for one server.
	connectTimeout = 2 * time.Second
	// maxAnnouncement bounds a message, in bytes.
	maxAnnouncement = 1 << 10
)

func parseNATS(scheme, text string) (Source, error) {
	formError := func(reason string) (Source, error) {
		return nil, &FormError{redact(text), reason + "; the form is nats://host:port/name, with a comma between several hosts"}
	}
	rest, ok := strings.CutPrefix(text, scheme+"://")
	if !ok {
		return formError("it does not begin with " + scheme + "://")
	}

	hostStart := strings.LastIndexByte(rest, '@') + 1 // passwords may contain slashes
	slash := strings.IndexByte(rest[hostStart:], '/')
	if slash < 0 || !isToken(rest[hostStart+slash+1:]) {
		return formError("the name of the cluster, letters, digits, hyphens and underscores, is missing after the host")
	}

	n := NATS{Name: rest[hostStart+slash+1:]}
	for server := range strings.SplitSeq(rest[:hostStart+slash], ",") {
		if _, _, err := splitAddress(server[strings.LastIndexByte(server, '@')+1:]); err != nil {
			return formError(err.Error())
		}
		n.Servers = append(n.Servers, scheme+"://"+server)
	}

	return n, nil
}

// isToken reports whether s can be a part of a subject.
func isToken(s string) bool { return isName(s) && !strings.Contains(s, ".") }

// redact removes the user information, which may contain a password, from a URL: everything before the last @.
func redact(url string) string {
	scheme, rest, ok := strings.Cut(url, "://")
	if i := strings.LastIndexByte(rest, '@'); ok && i >= 0 {
		return scheme + "://" + rest[i+1:]
	}
	return url
}

func (n NATS) String() string {
	var hosts []string
	scheme := "nats"
	for _, s := range n.Servers {
		var host string
		scheme, host, _ = strings.Cut(redact(s), "://")
		hosts = append(hosts, host)
	}

	return scheme + "://" + strings.Join(hosts, ",") + "/" + n.Name
}

func (n NATS) subject(suffix string) string { return "martinelli.silos." + n.Name + "." + suffix }

// announcement is the message with which a silo announces its address. A TTL of 0 withdraws the address.
type announcement struct {
	Addr string `json:"addr"`
	TTL  int64  `json:"ttl_ms"`
}

// decodeAnnouncement decodes and validates an untrusted message.
func decodeAnnouncement(b []byte) (a announcement, err error) {
	if len(b) > maxAnnouncement {
		return a, fmt.Errorf("a message of %d bytes is not an announcement", len(b))
	}

	a.TTL = -1
	if err := json.Unmarshal(b, &a); err != nil {
		return a, err
	}
	if a.TTL < 0 { // a missing or misspelt field must not withdraw a silo
		return a, errors.New("a message without a TTL is not an announcement")
	}

	_, _, err = splitAddress(a.Addr)
	return a, err
}

// ttl returns the TTL, clamped to between 1 s and 10 min. Zero withdraws the silo.
func (a announcement) ttl() time.Duration {
	if a.TTL == 0 {
		return 0
	}
	return min(max(time.Duration(min(a.TTL, maxTTL.Milliseconds()))*time.Millisecond, minTTL), maxTTL)
}

// connect opens a connection. ctx bounds the initial attempt, and the connection keeps reconnecting until lifetime ends.
func (n NATS) connect(ctx, lifetime context.Context, extraOptions ...nats.Option) (*nats.Conn, error) {
	if len(n.Servers) == 0 || !isToken(n.Name) {
		return nil, &SourceError{n.String(), errors.New("it has no Servers, or no Name of letters, digits, hyphens and underscores"), "give it both"}
	}

	d := &dialer{lifetime: lifetime}
	defer context.AfterFunc(ctx, d.abort)()

	options := append([]nats.Option{
		nats.Name("martinelli"), nats.SetCustomDialer(d), nats.Timeout(connectTimeout), nats.MaxReconnects(-1), nats.ReconnectWait(time.Second),
		nats.IgnoreAuthErrorAbort(), // keep trying: the server may accept the credentials again later
		nats.ReconnectBufSize(-1),   // buffer nothing: queries and announcements are repeated after a reconnect
	}, extraOptions...)

	nc, err := nats.Connect(strings.Join(n.Servers, ","), append(options, n.Options...)...)
	if err == nil {
		return nc, nil
	}

	if cause := context.Cause(ctx); cause != nil {
		err = fmt.Errorf("%w (%w)", err, cause)
	}

	return nil, &SourceError{n.String(), err, "check the addresses of the NATS servers, that one is running, and which credentials it requires"}
}

// dialer lets a context abort a connection that is being opened.
type dialer struct {
	lifetime context.Context
	mu       sync.Mutex
	aborted  bool
	conn     net.Conn
}

func (d *dialer) Dial(network, addr string) (net.Conn, error) {
	netDialer := net.Dialer{Timeout: connectTimeout}
	conn, err := netDialer.DialContext(d.lifetime, network, addr)
	if err != nil {
		return nil, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.aborted {
		return nil, errors.Join(context.Canceled, conn.Close())
	}

	d.conn = conn
	return conn, nil
}

// abort closes the connection that is being opened, and makes later dials fail.
func (d *dialer) abort() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.aborted = true
	if d.conn != nil {
		_ = d.conn.Close() // the goroutine that waits for the connection gets the error
	}
}

// listener receives the announcements of silos.
type listener struct {
	source     NATS
	nc         *nats.Conn
	inbox      string
	messages   chan *nats.Msg // capacity 1,024; announcements that are dropped beyond that are repeated later
	known      map[string]knownSilo
	initialErr error // the error from an earlier server in the list, which refused this client
}

// serverError returns the error that the server has reported since the connection was made, such as a denied subject, or nil.
func (l *listener) serverError() error {
	if err := l.nc.LastError(); err != l.initialErr { // compares the error values, so an equal-looking new error still counts
		return err
	}
	return nil
}

type knownSilo struct {
	ttl       time.Duration
	expiresAt time.Time
}

// listen connects, subscribes, and publishes a query.
func (n NATS) listen(ctx context.Context, extraOptions ...nats.Option) (*listener, error) {
	nc, err := n.connect(ctx, ctx, extraOptions...)
	if err != nil {
		return nil, err
	}

	l := &listener{source: n, nc: nc, inbox: nc.NewInbox(), messages: make(chan *nats.Msg, 1024), known: map[string]knownSilo{}, initialErr: nc.LastError()}
	for _, subject := range []string{n.subject("here"), l.inbox} {
		if _, err := nc.ChanSubscribe(subject, l.messages); err != nil {
			nc.Close()
			return nil, l.source.wrapError(err)
		}
	}

	if err := l.ask(); err != nil {
		nc.Close()
		return nil, err
	}

	return l, nil
}

func (n NATS) wrapError(err error) error {
	return &SourceError{n.String(), err, "check that the NATS server runs, and lets this client use " + n.subject(">") + " and inboxes"}
}

func (l *listener) ask() error {
	if err := l.nc.PublishRequest(l.source.subject("who"), l.inbox, nil); err != nil {
		return l.source.wrapError(err)
	}
	return nil
}

// collectAnswers collects the answers to a query, until none has arrived for nextAnswerTimeout. It waits up to firstAnswerTimeout
// for the first answer.
func (l *listener) collectAnswers(ctx context.Context) {
	quiet := time.NewTimer(firstAnswerTimeout)
	defer quiet.Stop()

	for {
		select {
		case m := <-l.messages:
			if noResponders := l.handleMessage(m); noResponders && len(l.known) == 0 {
				return
			}

			if len(l.known) > 0 {
				quiet.Reset(nextAnswerTimeout)
			}
		case <-quiet.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// handleMessage records an announcement or a withdrawal, which anybody may have sent. It returns true if the message is the
// server's "no responders" reply, which means that nobody subscribes to queries.
func (l *listener) handleMessage(m *nats.Msg) (noResponders bool) {
	if m.Header.Get("Status") == "503" && len(m.Data) == 0 {
		return m.Subject == l.inbox
	}

	a, err := decodeAnnouncement(m.Data)
	if err != nil {
		return false
	}

	ttl := a.ttl()
	_, isKnown := l.known[a.Addr]
	switch {
	case ttl == 0:
		delete(l.known, a.Addr)
	case isKnown || len(l.known) < maxSeeds:
		l.known[a.Addr] = knownSilo{ttl, time.Now().Add(ttl)}
	}

	return false
}

// dropExpired drops the addresses whose TTL has expired. It first handles the queued messages, which arrived in time even if the
// caller of Watch was too busy to read them.
func (l *listener) dropExpired() {
	for range len(l.messages) {
		l.handleMessage(<-l.messages)
	}

	for addr, k := range l.known {
		if time.Now().After(k.expiresAt) {
			delete(l.known, addr)
		}
	}
}

// renew restarts the TTL of each known address, after a period without a connection.
func (l *listener) renew() {
	for addr, k := range l.known {
		l.known[addr] = knownSilo{k.ttl, time.Now().Add(k.ttl)}
	}
}

func (l *listener) seeds() ([]string, error) {
	var seeds []string
	for addr := range l.known {
		seeds = append(seeds, addr)
	}

	if len(seeds) == 0 {
		return nil, &SourceError{l.source.String(), ErrNone, "no silo announces itself under that name: check the name, or start one"}
	}

	return sortUnique(seeds), nil
}

// Seeds opens a connection, asks which silos are running, and waits until no more answers come. This usually takes a
// sixth of a second, and up to a second if the first answer is late.
func (n NATS) Seeds(ctx context.Context) ([]string, error) {
	l, err := n.listen(ctx, nats.NoReconnect())
	if err != nil {
		return nil, err
	}
	defer l.nc.Close()

	l.collectAnswers(ctx)
	seeds, err := l.seeds()
	switch {
	case err == nil:
		return seeds, nil
	case ctx.Err() != nil:
		return nil, l.source.wrapError(context.Cause(ctx))
	case !l.nc.IsConnected():
		return nil, l.source.wrapError(errors.New("the connection was lost"))
	case l.serverError() != nil: // the server reports a denied subject later, and only in this way
		return nil, l.source.wrapError(l.serverError())
	}

	return nil, err
}

// Watch keeps a connection open while it runs. If the connection breaks, Watch forgets no silo until it is restored.
func (n NATS) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		filter := changeFilter{yield: yield}
		changed := make(chan struct{}, 1) // the connection broke or came back; one signal is enough, because follow reads the present state
		notify := func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		}

		knownSilos := map[string]knownSilo{} // outlives a connection that closes permanently
		for {
			l, err := n.listen(ctx, nats.DisconnectErrHandler(func(*nats.Conn, error) { notify() }), nats.ReconnectHandler(func(*nats.Conn) { notify() }))
			if err == nil {
				l.known = knownSilos
				l.renew()
				l.collectAnswers(ctx)

				if closed := l.follow(ctx, &filter, changed); !closed {
					return
				}

				err = l.source.wrapError(errBroken)
			}

			if ctx.Err() != nil || !filter.report(nil, err) || !backoff.Sleep(ctx, time.Second) {
				return
			}
		}
	}
}

var errBroken = errors.New("the connection is broken")

// follow reports changes until ctx ends, the caller stops iterating, or the connection closes permanently. The NATS client closes
// the connection after any server error that it does not recognise.
func (l *listener) follow(ctx context.Context, filter *changeFilter, changed <-chan struct{}) (closed bool) {
	defer l.nc.Close()

	tick := time.NewTicker(minTTL / 2)
	defer tick.Stop()

	for connected := true; !l.nc.IsClosed(); {
		seeds, err := l.seeds()
		if !connected {
			seeds = nil
			err = l.source.wrapError(errBroken)
		}

		if ctx.Err() != nil || !filter.report(seeds, err) {
			return false
		}

		select {
		case <-ctx.Done():
			return false
		case m := <-l.messages:
			l.handleMessage(m)
		case <-tick.C:
			if connected && len(changed) == 0 && l.nc.IsConnected() { // handle a broken connection first
				l.dropExpired()
			}
		case <-changed:
			connected = l.nc.IsConnected()
			if connected {
				l.renew()
				_ = l.ask() // a silo that misses the query announces itself within its TTL
			}
		}
	}

	return true
}

// flush waits until the server has read what was sent, for at most connectTimeout. Package nats rejects contexts without a
// deadline.
func flush(ctx context.Context, nc *nats.Conn) error {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	return nc.FlushWithContext(ctx)
}

// Announce keeps a connection open until withdraw is called.
func (n NATS) Announce(ctx context.Context, addr string) (withdraw func(context.Context) error, err error) {
	if _, _, err := splitAddress(addr); err != nil {
		return nil, &FormError{addr, err.Error()}
	}

	ttl := min(max(cmp.Or(n.TTL, defaultTTL), minTTL), maxTTL)
	payload, err := json.Marshal(announcement{addr, ttl.Milliseconds()})
	if err != nil {
		return nil, &FormError{addr, err.Error()}
	}

	lifetime, cancel := context.WithCancel(context.WithoutCancel(ctx))
	a := &announcer{source: n, lifetime: lifetime, payload: payload}
	if err := a.connect(ctx); err != nil {
		cancel()
		return nil, err
	}

	var repeater sync.WaitGroup
	repeater.Go(func() {
		for backoff.Sleep(lifetime, ttl/3) {
			if a.nc.IsClosed() {
				_ = a.connect(lifetime) // the next iteration tries again
			}
			a.publish(a.nc)
		}
	})

	var once sync.Once
	return func(ctx context.Context) error {
		once.Do(func() {
			cancel()
			repeater.Wait()
			defer a.nc.Close()

			withdrawal, _ := json.Marshal(announcement{Addr: addr}) // encoding an address cannot fail
			err = errors.Join(a.queries.Unsubscribe(), a.nc.Publish(n.subject("here"), withdrawal))
			if err == nil {
				err = flush(ctx, a.nc)
			}
			if err != nil {
				err = n.wrapError(err)
			}
		})

		return err
	}, nil
}

// announcer announces the address of one silo.
type announcer struct {
	source   NATS
	lifetime context.Context
	payload  []byte
	nc       *nats.Conn
	queries  *nats.Subscription
}

func (a *announcer) publish(nc *nats.Conn) {
	_ = nc.Publish(a.source.subject("here"), a.payload) // a lost announcement is repeated later
}

// connect gives the announcer a new connection. ctx bounds the attempt.
func (a *announcer) connect(ctx context.Context) error {
	nc, err := a.source.connect(ctx, a.lifetime, nats.ReconnectHandler(a.publish))
	if err != nil {
		return err
	}

	l := &listener{source: a.source, nc: nc, initialErr: nc.LastError()}
	queries, err := nc.Subscribe(a.source.subject("who"), func(m *nats.Msg) {
		if m.Reply != "" {
			_ = nc.Publish(m.Reply, a.payload) // the client repeats its query
		}
	})
	if err == nil {
		a.publish(nc)
		err = flush(ctx, nc)
		if err == nil {
			err = l.serverError() // the server reports a denied subject asynchronously
		}
	}

	if err != nil {
		nc.Close()
		return l.source.wrapError(err)
	}

	a.nc = nc
	a.queries = queries
	return nil
}
