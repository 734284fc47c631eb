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

// lobby has the connections that have no session yet. One more than it has room for ends the one that has waited longest: a
// node says hello within a round trip. An address that has half of the room ends its own.
type lobby struct {
	room int

	mu   sync.Mutex
	all  list.List // of *visitor, the longest first
	from map[string]*list.List
}

type visitor struct {
	host       string
	end        context.CancelFunc
	all, among *list.Element // nil when it has left
}

// enter lets a connection in, until leave. End is called if it has to give way.
func (l *lobby) enter(addr string, end context.CancelFunc) *visitor {
	host, _, _ := net.SplitHostPort(addr) // all without one are one
	v := &visitor{host: host, end: end}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.all.Len() >= l.room {
		oldest := l.all.Front().Value.(*visitor)
		if own := l.from[host]; own != nil && own.Len() >= l.room/2 {
			oldest = own.Front().Value.(*visitor)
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

// greeted gives a connection that has said hello as much time as a new one. V may be nil.
func (l *lobby) greeted(v *visitor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v != nil && v.all != nil {
		l.all.MoveToBack(v.all)
		l.from[v.host].MoveToBack(v.among)
	}
}

func (l *lobby) leave(v *visitor) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if v.all != nil {
		l.remove(v)
	}
}

func (l *lobby) remove(v *visitor) {
	l.all.Remove(v.all)
	if l.from[v.host].Remove(v.among); l.from[v.host].Len() == 0 {
		delete(l.from, v.host)
	}
	v.all, v.among = nil, nil
}

// sessionShare is how many sessions a principal keeps when the handler is full, or an eighth of all if that is less.
const sessionShare = 64

// seats counts the sessions of a handler.
type seats struct {
	limit int

	mu    sync.Mutex
	taken int
	of    map[string][]*Guest // those that may have to give way, the oldest first
}

// take gives a guest a seat, until its session ends. If there is none, the newest session of the principal with the most gives
// way. A principal with a limit of its own never does. Nil has a seat for everybody.
func (s *seats) take(g *Guest) *session.Refused {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken >= s.limit {
		full := &session.Refused{Reason: session.Full, Detail: fmt.Sprintf("the silo allows %d sessions", s.limit)}
		var newest *Guest
		most := max(min(sessionShare, s.limit/8), len(s.of[g.Principal])+1)
		for _, guests := range s.of {
			if len(guests) > most {
				most, newest = len(guests), guests[len(guests)-1]
			}
		}
		if newest == nil {
			return full
		}
		s.unlist(newest)
		_ = newest.share.refusal(newest.share.account.Refuse(quota.Sessions, 0)) // for the metric and the log
		go newest.Session.Close(full)
	}
	s.taken++
	if g.share != nil && !g.share.account.Limited(quota.Sessions) {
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

func (s *seats) unlist(g *Guest) {
	if rest := slices.DeleteFunc(s.of[g.Principal], func(o *Guest) bool { return o == g }); len(rest) > 0 {
		s.of[g.Principal] = rest
	} else {
		delete(s.of, g.Principal)
	}
}
