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

// Discovery over NATS has two sides. An announcer publishes a silo's address on the subject "here", and answers the
// questions on "who". A listener asks on "who", and keeps each address that it hears until its TTL ends. Seeds uses a
// listener once, and Watch keeps one. Only their caller's goroutine touches a listener: messages reach it through a channel.

// NATS yields the silos that announce themselves on a subject of a NATS server, under the name of their cluster. The
// server stores nothing, so it needs neither JetStream nor a bucket. A client publishes a question, and every
// running silo answers. Each silo also repeats its announcement every third of TTL. Listeners forget a silo that has
// been silent for its TTL.
//
// The subjects are martinelli.silos.NAME.who, for questions, and martinelli.silos.NAME.here, for announcements.
// Whoever can publish on them can send clients and silos to any address: restrict that by the server's permissions.
//
// Clients ask instead of reading a bucket, because a bucket would have to be replicated, and would remember dead silos. The
// price is a wait of up to a second for the first answer, and of 150 ms after the last.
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
	shortestTTL = time.Second
	longestTTL  = 10 * time.Minute
	defaultTTL  = 15 * time.Second

	// firstAnswer is how long a question waits for somebody, nextAnswer for somebody else after that.
	firstAnswer = time.Second
	nextAnswer  = 150 * time.Millisecond
	// connectTimeout bounds the wait for one server.
	connectTimeout = 2 * time.Second
	// maxAnnouncement bounds a message, in bytes.
	maxAnnouncement = 1 << 10
)

func parseNATS(scheme, text string) (Source, error) {
	refuse := func(reason string) (Source, error) {
		return nil, &FormError{redact(text), reason + "; the form is nats://host:port/name, with a comma between several hosts"}
	}
	rest, ok := strings.CutPrefix(text, scheme+"://")
	if !ok {
		return refuse("it does not begin with " + scheme + "://")
	}

	at := strings.LastIndexByte(rest, '@') + 1 // passwords may hold slashes
	slash := strings.IndexByte(rest[at:], '/')
	if slash < 0 || !isToken(rest[at+slash+1:]) {
		return refuse("the name of the cluster, letters, digits, hyphens and underscores, is missing after the host")
	}

	n := NATS{Name: rest[at+slash+1:]}
	for server := range strings.SplitSeq(rest[:at+slash], ",") {
		if _, _, err := splitAddress(server[strings.LastIndexByte(server, '@')+1:]); err != nil {
			return refuse(err.Error())
		}
		n.Servers = append(n.Servers, scheme+"://"+server)
	}

	return n, nil
}

// isToken says whether s can be a part of a subject.
func isToken(s string) bool { return isName(s) && !strings.Contains(s, ".") }

// redact takes what is before the last @ out of a URL: it may be a password.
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

func (n NATS) subject(what string) string { return "martinelli.silos." + n.Name + "." + what }

// announcement is the message by which a silo says that it is there; with a TTL of 0, that it is no more.
type announcement struct {
	Addr string `json:"addr"`
	TTL  int64  `json:"ttl_ms"`
}

// decodeAnnouncement reads a message from anybody. What it returns is well formed.
func decodeAnnouncement(b []byte) (a announcement, err error) {
	if len(b) > maxAnnouncement {
		return a, fmt.Errorf("a message of %d bytes is no announcement", len(b))
	}

	a.TTL = -1
	if err := json.Unmarshal(b, &a); err != nil {
		return a, err
	}
	if a.TTL < 0 { // a silo is not withdrawn by what somebody left out or misspelt
		return a, errors.New("a message without a TTL is no announcement")
	}

	_, _, err = splitAddress(a.Addr)
	return a, err
}

// ttl is for how long the announcement holds, within reason; 0 not at all.
func (a announcement) ttl() time.Duration {
	if a.TTL == 0 {
		return 0
	}
	return min(max(time.Duration(min(a.TTL, longestTTL.Milliseconds()))*time.Millisecond, shortestTTL), longestTTL)
}

// connect opens a connection, whose reconnects last as long as life, and which ctx bounds.
func (n NATS) connect(ctx, life context.Context, more ...nats.Option) (*nats.Conn, error) {
	if len(n.Servers) == 0 || !isToken(n.Name) {
		return nil, &SourceError{n.String(), errors.New("it has no Servers, or no Name of letters, digits, hyphens and underscores"), "give it both"}
	}

	d := &dialer{life: life}
	defer context.AfterFunc(ctx, d.abort)()

	options := append([]nats.Option{
		nats.Name("martinelli"), nats.SetCustomDialer(d), nats.Timeout(connectTimeout), nats.MaxReconnects(-1), nats.ReconnectWait(time.Second),
		nats.IgnoreAuthErrorAbort(), // keep trying: the server may accept the credentials again later
		nats.ReconnectBufSize(-1),   // buffer nothing: questions and announcements are repeated after a reconnect
	}, more...)

	nc, err := nats.Connect(strings.Join(n.Servers, ","), append(options, n.Options...)...)
	if err == nil {
		return nc, nil
	}

	if cause := context.Cause(ctx); cause != nil {
		err = fmt.Errorf("%w (%w)", err, cause)
	}

	return nil, &SourceError{n.String(), err, "check the addresses of the NATS servers, that one runs, and what it asks for to let a client in"}
}

// dialer lets a context end a connection that is being opened.
type dialer struct {
	life context.Context
	mu   sync.Mutex
	over bool
	conn net.Conn
}

func (d *dialer) Dial(network, addr string) (net.Conn, error) {
	to := net.Dialer{Timeout: connectTimeout}
	conn, err := to.DialContext(d.life, network, addr)
	if err != nil {
		return nil, err
	}

	d.mu.Lock()
	defer d.mu.Unlock()

	if d.over {
		return nil, errors.Join(context.Canceled, conn.Close())
	}

	d.conn = conn
	return conn, nil
}

// abort ends what is being opened.
func (d *dialer) abort() {
	d.mu.Lock()
	defer d.mu.Unlock()

	d.over = true
	if d.conn != nil {
		_ = d.conn.Close() // who waits for it gets the error
	}
}

// listener hears what silos say of themselves.
type listener struct {
	source NATS
	nc     *nats.Conn
	inbox  string
	heard  chan *nats.Msg // 1,024: what is dropped beyond that is said again
	known  map[string]known
	before error // of an earlier server of the list, which refused this client
}

// refused returns the error that the server has reported since the connection was made, such as a denied subject, or nil.
func (l *listener) refused() error {
	if err := l.nc.LastError(); err != l.before { // the same one, not one like it
		return err
	}
	return nil
}

type known struct {
	ttl   time.Duration
	until time.Time
}

// listen connects, and asks who is there.
func (n NATS) listen(ctx context.Context, more ...nats.Option) (*listener, error) {
	nc, err := n.connect(ctx, ctx, more...)
	if err != nil {
		return nil, err
	}

	l := &listener{source: n, nc: nc, inbox: nc.NewInbox(), heard: make(chan *nats.Msg, 1024), known: map[string]known{}, before: nc.LastError()}
	for _, subject := range []string{n.subject("here"), l.inbox} {
		if _, err := nc.ChanSubscribe(subject, l.heard); err != nil {
			nc.Close()
			return nil, l.source.failed(err)
		}
	}

	if err := l.ask(); err != nil {
		nc.Close()
		return nil, err
	}

	return l, nil
}

func (n NATS) failed(err error) error {
	return &SourceError{n.String(), err, "check that the NATS server runs, and lets this client use " + n.subject(">") + " and inboxes"}
}

func (l *listener) ask() error {
	if err := l.nc.PublishRequest(l.source.subject("who"), l.inbox, nil); err != nil {
		return l.source.failed(err)
	}
	return nil
}

// collectAnswers waits for the answers to a question, until it has been quiet for a moment.
func (l *listener) collectAnswers(ctx context.Context) {
	quiet := time.NewTimer(firstAnswer)
	defer quiet.Stop()

	for {
		select {
		case m := <-l.heard:
			if nobody := l.hear(m); nobody && len(l.known) == 0 {
				return
			}

			if len(l.known) > 0 {
				quiet.Reset(nextAnswer)
			}
		case <-quiet.C:
			return
		case <-ctx.Done():
			return
		}
	}
}

// hear notes an announcement or a withdrawal, which anybody may have sent. It returns true if the message is the server's
// answer that nobody subscribes to questions.
func (l *listener) hear(m *nats.Msg) (nobody bool) {
	if m.Header.Get("Status") == "503" && len(m.Data) == 0 {
		return m.Subject == l.inbox
	}

	a, err := decodeAnnouncement(m.Data)
	if err != nil {
		return false
	}

	ttl := a.ttl()
	_, had := l.known[a.Addr]
	switch {
	case ttl == 0:
		delete(l.known, a.Addr)
	case had || len(l.known) < maxSeeds:
		l.known[a.Addr] = known{ttl, time.Now().Add(ttl)}
	}

	return false
}

// forget drops the addresses whose TTL has ended. It first reads the messages that wait. Those came in time: the caller of
// Watch may just have been busy.
func (l *listener) forget() {
	for range len(l.heard) {
		l.hear(<-l.heard)
	}

	for addr, k := range l.known {
		if time.Now().After(k.until) {
			delete(l.known, addr)
		}
	}
}

// renew starts the TTL of each known address anew, after a time without a connection.
func (l *listener) renew() {
	for addr, k := range l.known {
		l.known[addr] = known{k.ttl, time.Now().Add(k.ttl)}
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

	return tidy(seeds), nil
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
		return nil, l.source.failed(context.Cause(ctx))
	case !l.nc.IsConnected():
		return nil, l.source.failed(errors.New("the connection was lost"))
	case l.refused() != nil: // the server reports a denied subject later, and only in this way
		return nil, l.source.failed(l.refused())
	}

	return nil, err
}

// Watch keeps a connection open while it runs. If the connection breaks, Watch forgets no silo until it is back.
func (n NATS) Watch(ctx context.Context) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		filter := changeFilter{yield: yield}
		changed := make(chan struct{}, 1) // the connection broke or came back; one signal is enough, because follow reads the present state
		nudge := func() {
			select {
			case changed <- struct{}{}:
			default:
			}
		}

		heard := map[string]known{} // outlasts a connection that closes for good
		for {
			l, err := n.listen(ctx, nats.DisconnectErrHandler(func(*nats.Conn, error) { nudge() }), nats.ReconnectHandler(func(*nats.Conn) { nudge() }))
			if err == nil {
				l.known = heard
				l.renew()
				l.collectAnswers(ctx)

				if closed := l.follow(ctx, &filter, changed); !closed {
					return
				}

				err = l.source.failed(errBroken)
			}

			if ctx.Err() != nil || !filter.tell(nil, err) || !backoff.Sleep(ctx, time.Second) {
				return
			}
		}
	}
}

var errBroken = errors.New("the connection is broken")

// follow tells what changes until ctx ends, nobody wants to know, or the connection closes for good. The client of NATS gives
// up after any error of the server that it does not know.
func (l *listener) follow(ctx context.Context, n *changeFilter, changed <-chan struct{}) (closed bool) {
	defer l.nc.Close()

	tick := time.NewTicker(shortestTTL / 2)
	defer tick.Stop()

	for connected := true; !l.nc.IsClosed(); {
		seeds, err := l.seeds()
		if !connected {
			seeds = nil
			err = l.source.failed(errBroken)
		}

		if ctx.Err() != nil || !n.tell(seeds, err) {
			return false
		}

		select {
		case <-ctx.Done():
			return false
		case m := <-l.heard:
			l.hear(m)
		case <-tick.C:
			if connected && len(changed) == 0 && l.nc.IsConnected() { // a connection that broke is looked at first
				l.forget()
			}
		case <-changed:
			connected = l.nc.IsConnected()
			if connected {
				l.renew()
				_ = l.ask() // a silo that misses the question announces itself within its TTL
			}
		}
	}

	return true
}

// flush waits until the server has read what was sent, for as long as a connection may take at most: package nats
// refuses contexts without a deadline.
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

	ttl := min(max(cmp.Or(n.TTL, defaultTTL), shortestTTL), longestTTL)
	here, err := json.Marshal(announcement{addr, ttl.Milliseconds()})
	if err != nil {
		return nil, &FormError{addr, err.Error()}
	}

	life, end := context.WithCancel(context.WithoutCancel(ctx))
	a := &announcer{source: n, life: life, here: here}
	if err := a.connect(ctx); err != nil {
		end()
		return nil, err
	}

	var repeats sync.WaitGroup
	repeats.Go(func() {
		for backoff.Sleep(life, ttl/3) {
			if a.nc.IsClosed() {
				_ = a.connect(life) // the next turn tries again
			}
			a.say(a.nc)
		}
	})

	var once sync.Once
	return func(ctx context.Context) error {
		once.Do(func() {
			end()
			repeats.Wait()
			defer a.nc.Close()

			gone, _ := json.Marshal(announcement{Addr: addr}) // an address encodes
			err = errors.Join(a.questions.Unsubscribe(), a.nc.Publish(n.subject("here"), gone))
			if err == nil {
				err = flush(ctx, a.nc)
			}
			if err != nil {
				err = n.failed(err)
			}
		})

		return err
	}, nil
}

// announcer says that a silo is there.
type announcer struct {
	source    NATS
	life      context.Context
	here      []byte
	nc        *nats.Conn
	questions *nats.Subscription
}

func (a *announcer) say(nc *nats.Conn) {
	_ = nc.Publish(a.source.subject("here"), a.here) // what is not heard is said again
}

// connect gives the announcer a new connection, within ctx.
func (a *announcer) connect(ctx context.Context) error {
	nc, err := a.source.connect(ctx, a.life, nats.ReconnectHandler(a.say))
	if err != nil {
		return err
	}

	l := &listener{source: a.source, nc: nc, before: nc.LastError()}
	questions, err := nc.Subscribe(a.source.subject("who"), func(m *nats.Msg) {
		if m.Reply != "" {
			_ = nc.Publish(m.Reply, a.here) // who asked asks again
		}
	})
	if err == nil {
		a.say(nc)
		err = flush(ctx, nc)
		if err == nil {
			err = l.refused() // the server refuses a subject after it was asked for
		}
	}

	if err != nil {
		nc.Close()
		return l.source.failed(err)
	}

	a.nc = nc
	a.questions = questions
	return nil
}
