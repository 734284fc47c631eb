package gateway

import (
	"container/list"
	"context"
	"fmt"
	"net"
	"slices"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/internal/quota"
	"github.com/martinelli-go/martinelli/cluster/session"
)

// A Handler has two limits on connections, for sessions and for the WebSockets of Silo.API alike. pendingConns bounds those whose
// login is not checked yet. sessionLimiter bounds the admitted connections. When either is full, it evicts a connection, so that
// one address or one principal cannot lock the others out.

// pendingConns holds the connections that have no session yet. When it is full, a new connection evicts the one that has waited
// longest, because an honest node (a client or a device) sends its hello, its first message, within a round trip. A remote host
// that occupies half of the capacity evicts its own oldest connection instead.
type pendingConns struct {
	capacity int

	mu     sync.Mutex
	all    list.List             // of *pendingConn, the oldest first
	byHost map[string]*list.List // the same connections, by remote host
}

type pendingConn struct {
	host          string
	evict         context.CancelFunc
	inAll, inHost *list.Element // its elements in pendingConns.all and pendingConns.byHost; nil after removal
}

// enter adds a connection until leave is called. It calls evict if the connection is evicted.
func (l *pendingConns) enter(addr string, evict context.CancelFunc) *pendingConn {
	host, _, _ := net.SplitHostPort(addr) // all addresses without a host count as one host
	conn := &pendingConn{host: host, evict: evict}
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.all.Len() >= l.capacity {
		oldest := l.all.Front().Value.(*pendingConn)
		if own := l.byHost[host]; own != nil && own.Len() >= l.capacity/2 {
			oldest = own.Front().Value.(*pendingConn)
		}

		oldest.evict()
		l.remove(oldest)
	}

	if l.byHost == nil {
		l.byHost = map[string]*list.List{}
	}
	if l.byHost[host] == nil {
		l.byHost[host] = list.New()
	}

	conn.inAll, conn.inHost = l.all.PushBack(conn), l.byHost[host].PushBack(conn)
	return conn
}

// markHelloReceived moves a connection that has sent its hello to the back, so that it is evicted last. The connection may be nil.
func (l *pendingConns) markHelloReceived(conn *pendingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if conn != nil && conn.inAll != nil {
		l.all.MoveToBack(conn.inAll)
		l.byHost[conn.host].MoveToBack(conn.inHost)
	}
}

func (l *pendingConns) leave(conn *pendingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if conn.inAll != nil {
		l.remove(conn)
	}
}

func (l *pendingConns) remove(conn *pendingConn) {
	l.all.Remove(conn.inAll)
	l.byHost[conn.host].Remove(conn.inHost)
	if l.byHost[conn.host].Len() == 0 {
		delete(l.byHost, conn.host)
	}

	conn.inAll = nil
	conn.inHost = nil
}

// sessionShare is the number of sessions up to which a principal loses none when the handler is full. An eighth of
// Config.MaxSessions applies if that is less.
const sessionShare = 64

// sessionLimiter counts the sessions of a handler.
type sessionLimiter struct {
	limit int

	mu        sync.Mutex
	count     int
	evictable map[string][]*Guest // by principal, the nodes that may be evicted, the oldest first
}

// admit counts a node's session until it ends, or returns a refusal if the handler is full. At the limit it closes the newest
// session of the principal with the most sessions, if that principal is above sessionShare and has at least two more than the
// node's principal. A principal with its own Quota.Sessions is never evicted. A nil limiter admits every node.
func (s *sessionLimiter) admit(g *Guest) *session.Refused {
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.count >= s.limit {
		full := &session.Refused{Reason: session.Full, Detail: fmt.Sprintf("the silo allows %d sessions", s.limit)}
		var newest *Guest

		// Only a principal with more sessions than this may lose one.
		threshold := max(min(sessionShare, s.limit/8), len(s.evictable[g.Principal])+1)
		for _, nodes := range s.evictable {
			if len(nodes) > threshold {
				threshold = len(nodes)
				newest = nodes[len(nodes)-1]
			}
		}

		if newest == nil {
			return full
		}

		s.removeEvictable(newest)
		_ = newest.sessionQuota.refusal(newest.sessionQuota.account.Refuse(quota.Sessions, 0)) // for the metric and the log
		go newest.Session.Close(full)
	}

	s.count++
	if g.sessionQuota != nil && !g.sessionQuota.account.Limited(quota.Sessions) {
		if s.evictable == nil {
			s.evictable = map[string][]*Guest{}
		}
		s.evictable[g.Principal] = append(s.evictable[g.Principal], g)
	}

	context.AfterFunc(g.Session.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.count--
		s.removeEvictable(g)
	})

	return nil
}

func (s *sessionLimiter) removeEvictable(g *Guest) {
	if rest := slices.DeleteFunc(s.evictable[g.Principal], func(o *Guest) bool { return o == g }); len(rest) > 0 {
		s.evictable[g.Principal] = rest
	} else {
		delete(s.evictable, g.Principal)
	}
}
