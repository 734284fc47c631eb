package founding

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/consensus"
	"github.com/martinelli-go/martinelli/cluster/discovery"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/address"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/disks"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/health"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/identity"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/ledgers"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/lifetime"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/restore"
	"github.com/martinelli-go/martinelli/cluster/silo/internal/schemas"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// This file decides whether a store founds a cluster or joins one, and repeats that until it succeeds. It runs on the
// goroutine of the start. Many functions take giveUp, which cancels the whole attempt with an error that no retry would
// mend.

// Config is what [Joiner] depends on.
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Dir        disks.Dir
	Restore    *restore.Restore
	Exchange   *schemas.Exchange
	Source     discovery.Source                 // of Config.Join
	Awaited    *atomic.Pointer[string]          // gets what the start waits for
	Spell      func(addrs []string) []string    // writes addresses in one way
	CheckPorts func(addrs []string) error       // refuses addresses that leave no port for the logs
	WasRemoved func() bool                      // says whether an earlier directory was set aside
	Unresolved func(last, cause error) error    // makes a *silo.NotResolved
	Invalid    func(field, reason string) error // makes a *silo.ConfigError

	// As in silo.Config.
	Expect int
}

// Joiner finds the other silos by Config.Join, and founds a cluster with them or joins theirs.
type Joiner struct {
	Config
	waits     atomic.Bool   // for a cluster to join or to found
	invited   chan []string // one: the newest list that an administrator gave to found with
	announced bool
	silent    silent // while the cluster is founded
}

// New returns the Joiner of an incarnation. It starts nothing.
func New(c Config) *Joiner {
	return &Joiner{Config: c, invited: make(chan []string, 1)}
}

// resolveAgain is how long a list that was not written out is believed while the others do not agree.
const resolveAgain = 2 * time.Second

// Belong makes this silo's store a member of a cluster. It founds one with all silos that Join yields, finds that it has
// done so, or joins one. founders includes this store, and is empty if the store has joined.
func (s *Joiner) Belong(ctx context.Context) (founders []consensus.Server, cluster string, err error) {
	// A foreign silo does not become one of ours by being asked again.
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)

	defer func() {
		if foreign := (*actor.Foreign)(nil); err != nil && errors.As(context.Cause(ctx), &foreign) {
			err = foreign
		}
	}()

	f, founded := s.Self.Store.Founded()
	list, written := s.Source.(discovery.Static)
	switch {
	case !founded && s.Restore.Pending(): // alone, whoever Join names: they join it
		return s.agree(ctx, []string{s.Self.Addr}, giveUp)
	case founded && len(f.Founders) == 0: // it has joined earlier
		return nil, f.ClusterID, nil
	case founded: // the list of now may be another one, and this silo may have moved
		list = nil
		for _, founder := range f.Founders {
			list = append(list, founder.Addr)
		}

		if !slices.Contains(list, s.Self.Addr) {
			return f.Founders, f.ClusterID, nil
		}

		return s.agree(ctx, list, giveUp)
	case s.Self.Cluster() != "" || s.WasRemoved(): // it has begun to join, or replaces a removed directory: a cluster exists
	case written && slices.Contains(list, s.Self.Addr): // Join is a list of founders with this silo
		founders, cluster, err = s.agree(ctx, list, giveUp)
		if !tooLate(err) {
			return founders, cluster, err
		}
	case s.Expect > 0:
		return s.foundOrJoin(ctx, giveUp)
	}

	return s.joinOrFound(ctx, giveUp)
}

// BelongToLedger makes this silo's store a member of the ledger's group, too: as a founder where it founded the
// cluster, else by asking to be let in.
func (s *Joiner) BelongToLedger(ctx context.Context, cluster string, founders []consensus.Server) (*consensus.Store, string, error) {
	if len(founders) > 0 {
		return s.Self.Store.FoundPart(ledgers.LedgerPart, founders)
	}

	part, err := s.Self.Store.Part(ledgers.LedgerPart)
	if err != nil {
		return nil, "", err
	}
	if f, joined := part.Founded(); joined {
		return part, f.ClusterID, nil
	}

	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)

	id, err := s.join(ctx, giveUp, part, ledgers.LedgerGroup)
	if err == nil && id != consensus.PartOf(cluster, ledgers.LedgerPart) {
		err = fmt.Errorf("it is that of another cluster, %s", id)
	}

	return part, id, err
}

// tooLate says that others have founded the cluster without this store, which may join it.
func tooLate(err error) bool {
	foreign := new(*consensus.ForeignStore)
	return errors.As(err, foreign) && (*foreign).Late
}

// asker returns a function that sends a request to another silo. That calls giveUp if the other silo refuses this one as
// foreign.
func (s *Joiner) asker(giveUp context.CancelCauseFunc) func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
		b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, service, payload)
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			giveUp(foreign)
		}
		return b, err
	}
}

// silent are the silos of a list that have not answered yet.
type silent struct {
	mu    sync.Mutex
	addrs map[string]error // of the last request
}

func (s *silent) note(addr string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if err == nil {
		delete(s.addrs, addr)
		return
	}

	if s.addrs == nil {
		s.addrs = map[string]error{}
	}

	s.addrs[addr] = err
}

// attrs names the silos that have yet to be started, for the log, and why the first has not answered. It is empty if all answer.
func (s *silent) attrs() []any {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.addrs) == 0 {
		return nil
	}

	addrs := slices.Sorted(maps.Keys(s.addrs))
	return []any{slog.String("start", strings.Join(addrs, ",")), slog.Any("cause", s.addrs[addrs[0]])}
}

// SayWaiting tells monitors what the start waits for, until stop is called. It also logs that if the wait is long.
func (s *Joiner) SayWaiting(what string) (stop func()) {
	s.Awaited.Store(&what)
	t := time.AfterFunc(sayWaitingAfter, func() { s.Self.Log.Info("waiting "+what, s.silent.attrs()...) })
	return func() {
		t.Stop()
		s.Awaited.Store(nil)
	}
}

// sayWaitingAfter is how long a start waits before it says for what.
const sayWaitingAfter = 2 * time.Second

// agree founds the cluster with all of a list, or finds that it is founded.
func (s *Joiner) agree(ctx context.Context, list []string, giveUp context.CancelCauseFunc) ([]consensus.Server, string, error) {
	request := s.asker(giveUp)
	return consensus.Found(ctx, s.Self.Store, s.Self.Addr, list, func(ctx context.Context, addr string) (consensus.Answer, error) {
		b, err := request(ctx, addr, link.ServiceFounding, nil)
		s.silent.note(addr, err)
		if err != nil {
			return consensus.Answer{}, err
		}

		return consensus.DecodeAnswer(b)
	})
}

// foundOrJoin founds the cluster when Join yields as many silos as are expected. If one that it yields belongs to a cluster,
// this silo joins that, however many there are.
//
// What Join yields may change. So each try to agree lasts for resolveAgain at most, and then Join is asked again. If Join no
// longer yields a valid list, a store that has promised goes on with the list of its promise.
func (s *Joiner) foundOrJoin(ctx context.Context, giveUp context.CancelCauseFunc) ([]consensus.Server, string, error) {
	last := errors.New("it has not answered")
	for ctx.Err() == nil {
		list, wrong := s.expected(ctx)
		if ctx.Err() != nil { // the context's error would hide the real reason
			break
		}

		if promised := promisedWith(s.Self.Store); wrong != nil && promised != nil { // more have come since
			list = promised
			wrong = nil
		}

		if wrong == nil {
			if err := s.CheckPorts(list); err != nil {
				return nil, "", err
			}

			bounded, cancel := context.WithTimeout(ctx, resolveAgain)
			founders, id, err := s.agree(bounded, list, giveUp)
			cancel()

			if tooLate(err) {
				return s.joinOrFound(ctx, giveUp)
			}
			if !errors.As(err, new(*consensus.NotFounded)) || ctx.Err() != nil {
				return founders, id, err
			}

			continue
		}

		_, founded, err := s.probeSeeds(ctx, s.others(list), "")
		if founded {
			return s.joinOrFound(ctx, giveUp)
		}

		if errors.As(err, new(*actor.Foreign)) {
			wrong = fmt.Errorf("%w; %w", wrong, err)
		}

		if wrong.Error() != last.Error() {
			last = wrong
			what := fmt.Sprintf("for a silo of a cluster, or for the %d silos that found one: by %s (%v)", s.Expect, s.Source, wrong)
			s.Awaited.Store(&what)
			s.Self.Log.Info("waiting " + what)
		}

		backoff.Sleep(ctx, resolvePause)
	}

	return nil, "", s.Unresolved(last, context.Cause(ctx))
}

// resolvePause is the time between two looks at a Join that does not yield the founders.
const resolvePause = 500 * time.Millisecond

// expected returns what Join yields, with an error unless that is Config.Expect addresses including this silo's.
func (s *Joiner) expected(ctx context.Context) ([]string, error) {
	seeds, ignored, err := s.resolveJoin(ctx)
	switch {
	case err != nil:
	case len(seeds) != s.Expect:
		err = fmt.Errorf("it yields %d: %.500v", len(seeds), seeds)
	case !slices.Contains(seeds, s.Self.Addr):
		err = fmt.Errorf("it lacks this silo's own address %s (Config.Advertise): %.500v", s.Self.Addr, seeds)
	}

	return seeds, s.withIgnored(err, ignored)
}

// resolveJoin returns the addresses that Join has now. Those of the other IP version are ignored.
func (s *Joiner) resolveJoin(ctx context.Context) (seeds, ignored []string, err error) {
	all, err := s.Source.Seeds(ctx)
	all = s.Spell(all)

	seeds = address.Family(s.Self.Addr, all)
	for _, addr := range all {
		if !slices.Contains(seeds, addr) {
			ignored = append(ignored, addr)
		}
	}

	return seeds, ignored, err
}

// others returns addresses without this silo's.
func (s *Joiner) others(addrs []string) []string {
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return addr == s.Self.Addr })
}

// join makes a store a member of a group of the cluster that the silos of Join belong to. Each round resolves Join, finds
// the seeds that answer, and applies through them for resolveAgain at most. The rounds go on while nobody admits the store
// (*consensus.NotJoined).
func (s *Joiner) join(ctx context.Context, giveUp context.CancelCauseFunc, store *consensus.Store, group byte) (string, error) {
	own, err := address.OfLog(s.Self.Addr)
	if err != nil {
		return "", s.Invalid("Advertise", err.Error())
	}

	request := s.asker(giveUp)
	var refusal error // set if no retry can succeed
	apply := func(ctx context.Context, seed string, a consensus.Application) (consensus.Admission, error) {
		a.Format = view.Format
		b, err := consensus.EncodeApplication(a)
		if err == nil {
			b, err = request(ctx, seed, link.ServiceAdmit, append([]byte{group}, b...))
		}

		if err != nil && strings.Contains(err.Error(), ownFiles) {
			refusal = s.Invalid("Files", ownFiles)
			giveUp(refusal)
		}

		if err != nil {
			return consensus.Admission{}, err
		}

		return consensus.DecodeAdmission(b)
	}

	explain := s.explainWait()
	for {
		seeds, ignored, err := s.resolveJoin(ctx)
		seeds = s.others(seeds)
		if err == nil && len(seeds) == 0 {
			err = fmt.Errorf("%s yields no silo but this one", s.Source)
		}

		if err == nil {
			seeds, _, err = s.probeSeeds(ctx, seeds, s.Self.Cluster())
			if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
				giveUp(foreign)
			}
		}

		// A build that would misread the cluster's data is refused before it becomes a member. Two seeds are asked for the
		// schemas.
		if err == nil && group == ledgers.MembershipGroup {
			if err := s.Exchange.JudgeByOthers(ctx, seeds[:min(len(seeds), 2)]); err != nil {
				return "", err
			}
		}

		if err == nil {
			bounded, cancel := context.WithTimeout(ctx, resolveAgain)
			var cluster string
			cluster, err = consensus.Join(bounded, store, own, seeds, apply)
			cancel()
			err = cmp.Or(refusal, err)
			if err == nil || !errors.As(err, new(*consensus.NotJoined)) {
				return cluster, err
			}
		}

		err = s.withIgnored(err, ignored)
		if !backoff.Sleep(ctx, joinPause) {
			return "", fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}

		explain(err)
	}
}

// joinPause is the time between two rounds of asking for admission.
const joinPause = 100 * time.Millisecond
