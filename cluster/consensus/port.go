package consensus

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor/backoff"
)

// Port is one listener that several groups share. A connection begins with one byte, before anything else, that identifies its
// group.
type Port struct {
	listener net.Listener
	ctx      context.Context
	cancel   context.CancelFunc
	once     sync.Once
	tasks    sync.WaitGroup
	unrouted handshakeLimiter // bounds the connections that have not identified their group yet

	mu       sync.Mutex
	groups   map[byte]*groupListener
	open     int
	closeErr error
}

// NewPort takes ownership of a listener, which is closed when the port's last group closes.
func NewPort(l net.Listener) *Port {
	p := &Port{listener: l, groups: map[byte]*groupListener{}}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	p.tasks.Add(1)
	go p.serve()
	return p
}

// Group returns the listener of group n, for use as Config.Listener with n as Config.Group. Call it at most once for each group.
func (p *Port) Group(n byte) net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()

	l := &groupListener{port: p, group: n, conns: make(chan net.Conn), closed: make(chan struct{})}
	p.groups[n] = l
	p.open++

	return l
}

// Close closes the listener for all groups.
func (p *Port) Close() error {
	p.once.Do(func() {
		p.cancel()
		p.closeErr = p.listener.Close()
	})

	p.tasks.Wait()
	return p.closeErr
}

func (p *Port) serve() {
	defer p.tasks.Done()

	for {
		c, err := p.listener.Accept()
		if err != nil {
			if errors.Is(err, net.ErrClosed) {
				return
			}
			if !backoff.Sleep(p.ctx, 20*time.Millisecond) { // usually out of file descriptors
				return
			}

			continue
		}

		if !p.unrouted.tryAcquire(c) {
			_ = c.Close()
			continue
		}

		p.tasks.Add(1)
		go p.route(c)
	}
}

// route reads the first byte of a connection, and passes the connection to the group that the byte identifies.
func (p *Port) route(c net.Conn) {
	defer p.tasks.Done()

	group := make([]byte, 1)
	_ = c.SetDeadline(time.Now().Add(handshakeTimeout))
	stop := context.AfterFunc(p.ctx, func() { _ = c.Close() }) // so that Close does not wait for a silent client
	_, err := c.Read(group)
	stop()
	p.unrouted.release(c)

	p.mu.Lock()
	l := p.groups[group[0]]
	p.mu.Unlock()

	if err != nil || l == nil || c.SetDeadline(time.Time{}) != nil {
		_ = c.Close()
		return
	}

	select {
	case l.conns <- c:
	case <-l.closed:
		_ = c.Close()
	case <-p.ctx.Done():
		_ = c.Close()
	}
}

// groupListener is one group's listener on a Port.
type groupListener struct {
	port   *Port
	group  byte
	conns  chan net.Conn // unbuffered: Accept takes them one at a time
	closed chan struct{}
	once   sync.Once
}

func (l *groupListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
	case <-l.port.ctx.Done():
	}

	return nil, net.ErrClosed
}

func (l *groupListener) Addr() net.Addr { return l.port.listener.Addr() }

func (l *groupListener) Close() (err error) {
	l.once.Do(func() {
		close(l.closed)
		l.port.mu.Lock()
		delete(l.port.groups, l.group)
		l.port.open--
		last := l.port.open == 0
		l.port.mu.Unlock()

		if last {
			err = l.port.Close()
		}
	})

	return err
}
