package silo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// NotResolved says that Config.Join did not yield all the silos that Config.Expect says there are. It wraps
// the context's error.
type NotResolved struct {
	Join   string
	Expect int
	Last   error // what was wrong at the last attempt
	Cause  error
}

func (e *NotResolved) Error() string {
	return fmt.Sprintf("%s does not yield the %d silos of Config.Expect: %v (%v)", e.Join, e.Expect, e.Last, e.Cause)
}

func (e *NotResolved) Unwrap() []error { return []error{e.Last, e.Cause} }

// resolveAgain is how long a list that was not written out is believed while the others do not agree.
const resolveAgain = 2 * time.Second

// belong makes this silo's store a member of a cluster: it founds one with all that Join yields, finds that it
// has done so, or joins one. Founders are those who founded, with this store among them; none where it joined.
func (s *run) belong(ctx context.Context) (founders []consensus.Server, cluster string, err error) {
	// A foreign silo does not become one of ours by being asked again.
	ctx, give := context.WithCancelCause(ctx)
	defer give(nil)
	defer func() {
		if foreign := (*actor.Foreign)(nil); err != nil && errors.As(context.Cause(ctx), &foreign) {
			err = foreign
		}
	}()
	f, founded := s.store.Founded()
	list, written := s.source.(discovery.Static)
	switch {
	case !founded && s.restores(): // alone, whoever Join names: they join it
		return s.agree(ctx, []string{s.addr}, give)
	case founded && len(f.Founders) == 0:
		return nil, f.ClusterID, nil
	case founded: // the list of now may be another one, and this silo may have moved
		list = nil
		for _, founder := range f.Founders {
			list = append(list, founder.Addr)
		}
		if !slices.Contains(list, s.addr) {
			return f.Founders, f.ClusterID, nil
		}
		return s.agree(ctx, list, give)
	case s.cluster() != "" || s.config.wasRemoved(): // it has a cluster, and founds no other
	case written && slices.Contains(list, s.addr):
		if founders, cluster, err = s.agree(ctx, list, give); !tooLate(err) {
			return founders, cluster, err
		}
	case s.config.Expect > 0:
		return s.foundOrJoin(ctx, give)
	}
	return s.joinOrFound(ctx, give)
}

// belongToLedger makes this silo's store a member of the ledger's group, too: as a founder where it founded the
// cluster, else by asking to be let in.
func (s *run) belongToLedger(ctx context.Context, cluster string, founders []consensus.Server) (*consensus.Store, string, error) {
	if len(founders) > 0 {
		return s.store.FoundPart(ledgerPart, founders)
	}
	part, err := s.store.Part(ledgerPart)
	if err != nil {
		return nil, "", err
	}
	if f, joined := part.Founded(); joined {
		return part, f.ClusterID, nil
	}
	ctx, give := context.WithCancelCause(ctx)
	defer give(nil)
	id, err := s.join(ctx, give, part, dataGroup)
	if err == nil && id != consensus.PartOf(cluster, ledgerPart) {
		err = fmt.Errorf("it is that of another cluster, %s", id)
	}
	return part, id, err
}

// tooLate says that others have founded the cluster without this store, which may join it.
func tooLate(err error) bool {
	foreign := new(*consensus.ForeignStore)
	return errors.As(err, foreign) && (*foreign).Late
}

// asker takes questions to other silos, and gives up what it is asked for where one does not take this silo for
// one of its cluster's.
func (s *run) asker(give context.CancelCauseFunc) func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
		b, err := s.node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, service, payload)
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			give(foreign)
		}
		return b, err
	}
}

// silent are the silos of a list that have not answered yet.
type silent struct {
	mu    sync.Mutex
	addrs map[string]struct{}
}

func (s *silent) note(addr string, answers bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if answers {
		delete(s.addrs, addr)
		return
	}
	if s.addrs == nil {
		s.addrs = map[string]struct{}{}
	}
	s.addrs[addr] = struct{}{}
}

// attrs says which to start, for the log; nothing if all answer.
func (s *silent) attrs() []any {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.addrs) == 0 {
		return nil
	}
	return []any{slog.String("start", strings.Join(slices.Sorted(maps.Keys(s.addrs)), ","))}
}

// sayWaiting tells monitors what a start waits for, and the log if it takes long, until it is stopped.
func (s *run) sayWaiting(what string) (stop func()) {
	s.course.awaited.Store(&what)
	t := time.AfterFunc(sayWaitingAfter, func() { s.log.Info("waiting "+what, s.silent.attrs()...) })
	return func() {
		t.Stop()
		s.course.awaited.Store(nil)
	}
}

// sayWaitingAfter is how long a start waits before it says for what.
const sayWaitingAfter = 2 * time.Second

// agree founds the cluster with all of a list, or finds that it is founded.
func (s *run) agree(ctx context.Context, list []string, give context.CancelCauseFunc) ([]consensus.Server, string, error) {
	request := s.asker(give)
	return consensus.Found(ctx, s.store, s.addr, list, func(ctx context.Context, addr string) (consensus.Answer, error) {
		b, err := request(ctx, addr, link.ServiceFounding, nil)
		s.silent.note(addr, err == nil)
		if err != nil {
			return consensus.Answer{}, err
		}
		return consensus.DecodeAnswer(b)
	})
}

// foundOrJoin founds the cluster when Join yields as many silos as are expected. If one that it yields belongs to a
// cluster, this silo joins that, however many there are.
func (s *run) foundOrJoin(ctx context.Context, give context.CancelCauseFunc) ([]consensus.Server, string, error) {
	last := errors.New("it has not answered")
	for ctx.Err() == nil {
		list, wrong := s.expected(ctx)
		if ctx.Err() != nil { // it hides the real reason
			break
		}
		if promised := promisedWith(s.store); wrong != nil && promised != nil { // more have come since
			list, wrong = promised, nil
		}
		if wrong == nil {
			if err := s.config.checkPorts(list); err != nil {
				return nil, "", err
			}
			bounded, cancel := context.WithTimeout(ctx, resolveAgain)
			founders, id, err := s.agree(bounded, list, give)
			cancel()
			if tooLate(err) {
				return s.joinOrFound(ctx, give)
			}
			if !errors.As(err, new(*consensus.NotFounded)) || ctx.Err() != nil {
				return founders, id, err
			}
			continue
		}
		_, founded, err := s.reached(ctx, s.others(list), "")
		if founded {
			return s.joinOrFound(ctx, give)
		}
		if errors.As(err, new(*actor.Foreign)) {
			wrong = fmt.Errorf("%w; %w", wrong, err)
		}
		if wrong.Error() != last.Error() {
			last = wrong
			what := fmt.Sprintf("for a silo of a cluster, or for the %d silos that found one: by %s (%v)", s.config.Expect, s.source, wrong)
			s.course.awaited.Store(&what)
			s.log.Info("waiting " + what)
		}
		backoff.Sleep(ctx, resolvePause)
	}
	return nil, "", &NotResolved{s.source.String(), s.config.Expect, last, context.Cause(ctx)}
}

// resolvePause is the time between two looks at a Join that does not yield the founders.
const resolvePause = 500 * time.Millisecond

// expected returns what Join yields, and why that is no list of the founders.
func (s *run) expected(ctx context.Context) ([]string, error) {
	seeds, err := s.yielded(ctx)
	switch {
	case err != nil:
	case len(seeds) != s.config.Expect:
		err = fmt.Errorf("it yields %d: %.500v", len(seeds), seeds)
	case !slices.Contains(seeds, s.addr):
		err = fmt.Errorf("it lacks this silo's own address %s (Config.Advertise): %.500v", s.addr, seeds)
	}
	return seeds, err
}

// yielded returns the addresses that Join has now.
func (s *run) yielded(ctx context.Context) ([]string, error) {
	seeds, err := s.source.Seeds(ctx)
	return family(s.addr, s.config.spell(seeds)), err
}

// others returns addresses without this silo's.
func (s *run) others(addrs []string) []string {
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return addr == s.addr })
}

// join makes a store a member of a group of the cluster that the silos of Join belong to.
func (s *run) join(ctx context.Context, give context.CancelCauseFunc, store *consensus.Store, group byte) (string, error) {
	own, err := logAddr(s.addr)
	if err != nil {
		return "", &ConfigError{"Advertise", err.Error()}
	}
	request := s.asker(give)
	apply := func(ctx context.Context, seed string, a consensus.Application) (consensus.Admission, error) {
		a.Format = view.Format
		b, err := consensus.EncodeApplication(a)
		if err == nil {
			b, err = request(ctx, seed, link.ServiceAdmit, append([]byte{group}, b...))
		}
		if err != nil {
			return consensus.Admission{}, err
		}
		return consensus.DecodeAdmission(b)
	}
	for {
		seeds, err := s.yielded(ctx)
		if seeds = s.others(seeds); err == nil && len(seeds) == 0 {
			err = fmt.Errorf("%s yields no silo but this one", s.source)
		}
		if err == nil {
			seeds, _, err = s.reached(ctx, seeds, s.cluster())
			if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
				give(foreign)
			}
		}
		if err == nil && group == viewGroup {
			if err := s.judgeByOthers(ctx, seeds[:min(len(seeds), 2)]); err != nil {
				return "", err
			}
		}
		if err == nil {
			bounded, cancel := context.WithTimeout(ctx, resolveAgain)
			var cluster string
			cluster, err = consensus.Join(bounded, store, own, seeds, apply)
			cancel()
			if err == nil || !errors.As(err, new(*consensus.NotJoined)) {
				return cluster, err
			}
		}
		if !backoff.Sleep(ctx, joinPause) {
			return "", fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}
	}
}

// joinPause is the time between two rounds of asking for admission.
const joinPause = 100 * time.Millisecond

// serveAdmit is the handler of link.ServiceAdmit: a silo that wants to be a member of the log. Whoever does not
// lead passes the question on.
func (s *run) serveAdmit(ctx context.Context, from actor.Peer, payload []byte) ([]byte, error) {
	if !from.Silo {
		return nil, errSilosOnly
	}
	if len(payload) == 0 || s.admits[payload[0]] == nil {
		return nil, actor.Refuse("there is no such group here")
	}
	a, err := consensus.DecodeApplication(payload[1:])
	if err != nil {
		return nil, err
	}
	group := s.admits[payload[0]].Load()
	if group == nil || s.restoring.Load() {
		return nil, actor.Refuse("the cluster is still being founded")
	}
	t := s.views.Current()
	if err := t.AdmitsAt(t.FormatOf(s.membership.hasCopy), view.SiloID(a.ID), max(a.Format, 1)); err != nil {
		return nil, actor.Refuse(err.Error())
	}
	admission, err := group.Admit(ctx, a)
	if errors.As(err, new(*consensus.AddressTaken)) && (a.Joined || s.config.Rejoin) && s.membership.vacate(ctx, group, a.Server) {
		admission, err = group.Admit(ctx, a)
	}
	if elsewhere := (*consensus.NotLeader)(nil); errors.As(err, &elsewhere) && elsewhere.Leader.Addr != "" {
		addr, wrong := siloAddr(elsewhere.Leader.Addr)
		if wrong != nil || addr == from.Addr {
			return nil, err
		}
		return s.node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmit, payload)
	}
	if err != nil {
		return nil, err
	}
	return consensus.EncodeAdmission(admission)
}

// readmit tells the leaders of the groups where this silo is now, when it hears of none: it may have moved, and
// nobody knows the way to it. Whoever can be reached passes that on.
func (s *run) readmit(ctx context.Context) {
	pause := readmitEvery
	if s.before.Addr != s.addr {
		pause = readmitMoved // and the others may have moved, too
	}
	for ; ; pause = readmitEvery {
		s.views.Lull.Await(ctx.Done())
		if !backoff.Sleep(ctx, pause) {
			return
		}
		for number, group := range map[byte]*consensus.Group{viewGroup: s.council, dataGroup: s.group} {
			if _, known := group.Leader(); !known {
				s.readmitTo(ctx, number, group)
			}
		}
	}
}

// readmitEvery is longer than an election takes; readmitMoved is how long a silo that has moved waits first.
const readmitEvery, readmitMoved = 2 * time.Second, 100 * time.Millisecond

func (s *run) readmitTo(ctx context.Context, number byte, group *consensus.Group) {
	ctx, cancel := context.WithTimeout(ctx, readmitEvery)
	defer cancel()
	own, err := logAddr(s.addr)
	if err != nil {
		return // it was checked at the start
	}
	store := s.store
	if number == dataGroup {
		if store, err = s.store.Part(ledgerPart); err != nil {
			return
		}
	}
	a := store.Application(own)
	a.Format = view.Format
	b, err := consensus.EncodeApplication(a)
	if err != nil {
		return
	}
	addrs, _ := s.yielded(ctx) // those that the log knows may do
	members, _ := group.Members()
	for _, m := range members.List {
		if addr, err := siloAddr(m.Addr); err == nil {
			addrs = append(addrs, addr)
		}
	}
	slices.Sort(addrs)
	addrs, _, _ = s.reached(ctx, s.others(slices.Compact(addrs)), s.cluster())
	for _, addr := range addrs {
		answer, err := s.node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, link.ServiceAdmit, append([]byte{number}, b...))
		if err != nil {
			continue
		}
		// A store that was removed while it was away hears that from the members that it knows. They may be gone too.
		told, err := consensus.DecodeAdmission(answer)
		removed := err == nil && told.Standing == consensus.Removed && told.ClusterID == s.cluster()
		if removed && members.Self != consensus.Removed && !s.isServing() {
			s.dismiss()
		}
		return
	}
}
