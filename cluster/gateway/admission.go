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

// A Handler has two limits on connections, for sessions and for the WebSockets of Silo.API alike. pendingConns bounds those
// whose login is not checked yet. sessionLimiter bounds the admitted ones. When either is full, it closes a connection to
// make room, so that one address or one principal cannot lock the others out.

// pendingConns has the connections that have no session yet. When it is full, a new connection evicts the one that has
// waited longest: an honest node says hello within a round trip. A host that has half of the capacity evicts its own oldest
// instead.
type pendingConns struct {
	capacity int

	mu   sync.Mutex
	all  list.List             // of *pendingConn, the oldest first
	from map[string]*list.List // the same, by remote host
}

type pendingConn struct {
	host       string
	end        context.CancelFunc
	all, among *list.Element // its elements in pendingConns.all and pendingConns.from; nil when it has left
}

// enter adds a connection, until leave. End is called if the connection is evicted.
func (l *pendingConns) enter(addr string, end context.CancelFunc) *pendingConn {
	host, _, _ := net.SplitHostPort(addr) // all addresses without a host count as one host
	v := &pendingConn{host: host, end: end}
	l.mu.Lock()
	defer l.mu.Unlock()

	if l.all.Len() >= l.capacity {
		oldest := l.all.Front().Value.(*pendingConn)
		if own := l.from[host]; own != nil && own.Len() >= l.capacity/2 {
			oldest = own.Front().Value.(*pendingConn)
		}

		oldest.end()
		l.remove(oldest)
	}

	if l.from == nil {
		l.from = map[string]*list.List{}
	}
	if l.from[host] == nil {
		l.from[host] = list.New()
	}

	v.all, v.among = l.all.PushBack(v), l.from[host].PushBack(v)
	return v
}

// greeted moves a connection that has said hello to the back, so that it is evicted last. V may be nil.
func (l *pendingConns) greeted(v *pendingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if v != nil && v.all != nil {
		l.all.MoveToBack(v.all)
		l.from[v.host].MoveToBack(v.among)
	}
}

func (l *pendingConns) leave(v *pendingConn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.all != nil {
		l.remove(v)
	}
}

func (l *pendingConns) remove(v *pendingConn) {
	l.all.Remove(v.all)
	l.from[v.host].Remove(v.among)
	if l.from[v.host].Len() == 0 {
		delete(l.from, v.host)
	}

	v.all = nil
	v.among = nil
}

// sessionShare is how many sessions a principal keeps when the handler is full, or an eighth of all if that is less.
const sessionShare = 64

// sessionLimiter counts the sessions of a handler.
type sessionLimiter struct {
	limit int

	mu    sync.Mutex
	taken int
	of    map[string][]*Guest // by principal, the guests that may be evicted, the oldest first
}

// take counts a guest's session until it ends, or returns why there is no room. At the limit it closes the newest session of
// the principal that has the most, if that principal is above sessionShare and has at least two more than the guest's. A
// principal with its own Quota.Sessions is never evicted. A nil limiter admits everybody.
func (s *sessionLimiter) take(g *Guest) *session.Refused {
	if s == nil {
		return nil
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.taken >= s.limit {
		full := &session.Refused{Reason: session.Full, Detail: fmt.Sprintf("the silo allows %d sessions", s.limit)}
		var newest *Guest

		// Only a principal with more sessions than this may lose one.
		most := max(min(sessionShare, s.limit/8), len(s.of[g.Principal])+1)
		for _, guests := range s.of {
			if len(guests) > most {
				most = len(guests)
				newest = guests[len(guests)-1]
			}
		}

		if newest == nil {
			return full
		}

		s.unlist(newest)
		_ = newest.sessionQuota.refusal(newest.sessionQuota.account.Refuse(quota.Sessions, 0)) // for the metric and the log
		go newest.Session.Close(full)
	}

	s.taken++
	if g.sessionQuota != nil && !g.sessionQuota.account.Limited(quota.Sessions) {
		if s.of == nil {
			s.of = map[string][]*Guest{}
		}
		s.of[g.Principal] = append(s.of[g.Principal], g)
	}

	context.AfterFunc(g.Session.Context(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.taken--
		s.unlist(g)
	})

	return nil
}

func (s *sessionLimiter) unlist(g *Guest) {
	if rest := slices.DeleteFunc(s.of[g.Principal], func(o *Guest) bool { return o == g }); len(rest) > 0 {
		s.of[g.Principal] = rest
	} else {
		delete(s.of, g.Principal)
	}
}
