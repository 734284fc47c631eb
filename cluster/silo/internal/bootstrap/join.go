package bootstrap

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

// This file decides whether a store bootstraps a cluster or joins one, and retries until that succeeds. It runs on the startup
// goroutine. Many functions take giveUp, which cancels the whole attempt with an error that no retry would fix. Exported names
// say "found" for "bootstrap". Each initial member of a cluster first promises, durably, to bootstrap with exactly one list of
// silos. Store.Part returns the store's separate identity in the Raft group of ledger 0, and FoundPart bootstraps that identity.

// Config is what [Joiner] depends on.
type Config struct {
	Self       *identity.Self
	Life       *lifetime.Life
	Health     *health.Health
	Dir        disks.Dir
	Restore    *restore.Restore
	Exchange   *schemas.Exchange
	Source     discovery.Source                 // of Config.Join
	Awaited    *atomic.Pointer[string]          // receives a description of what the startup is waiting for
	Spell      func(addrs []string) []string    // returns addresses in their canonical form
	CheckPorts func(addrs []string) error       // refuses addresses that leave no port for the logs
	WasRemoved func() bool                      // reports whether a directory that the cluster had removed was set aside
	Unresolved func(last, cause error) error    // creates a *silo.NotResolved
	Invalid    func(field, reason string) error // creates a *silo.ConfigError

	// As in silo.Config.
	Expect int
}

// Joiner finds the other silos by Config.Join, and bootstraps a cluster with them or joins their cluster.
type Joiner struct {
	Config
	waiting      atomic.Bool   // the silo is waiting for a cluster to join, or for an init request
	initRequests chan []string // holds the newest list with which an administrator has told the silo to bootstrap
	announced    bool
	unanswered   unansweredSilos // used while the cluster is being bootstrapped
}

// New returns the Joiner of an incarnation. It starts nothing.
func New(c Config) *Joiner {
	return &Joiner{Config: c, initRequests: make(chan []string, 1)}
}

// resolveInterval is how long a discovered list of addresses is used while the other silos do not agree on it. Then Join is
// resolved again.
const resolveInterval = 2 * time.Second

// Belong makes this silo's store a member of a cluster. It bootstraps a cluster with all silos that Join yields, finds that it
// has already done so, or joins a cluster. initialMembers includes this store, and is empty if the store has joined.
func (s *Joiner) Belong(ctx context.Context) (initialMembers []consensus.Server, cluster string, err error) {
	// Retrying does not help if a silo is foreign (it belongs to another cluster, or has another secret or TLS), so that error
	// ends the attempt.
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)

	defer func() {
		if foreign := (*actor.Foreign)(nil); err != nil && errors.As(context.Cause(ctx), &foreign) {
			err = foreign
		}
	}()

	f, hasCluster := s.Self.Store.Founded()
	list, isStatic := s.Source.(discovery.Static)
	switch {
	case !hasCluster && s.Restore.Pending(): // a restore bootstraps alone, whichever silos Join names: they join it later
		return s.bootstrapWith(ctx, []string{s.Self.Addr}, giveUp)
	case hasCluster && len(f.Founders) == 0: // it has joined earlier
		return nil, f.ClusterID, nil
	case hasCluster: // the current list may differ, and this silo may have moved
		list = nil
		for _, member := range f.Founders {
			list = append(list, member.Addr)
		}

		if !slices.Contains(list, s.Self.Addr) {
			return f.Founders, f.ClusterID, nil
		}

		return s.bootstrapWith(ctx, list, giveUp)
	case s.Self.Cluster() != "" || s.WasRemoved(): // it has begun to join, or replaces a removed directory: a cluster exists
	case isStatic && slices.Contains(list, s.Self.Addr): // Join is a list of initial members that includes this silo
		initialMembers, cluster, err = s.bootstrapWith(ctx, list, giveUp)
		if !bootstrappedWithoutUs(err) {
			return initialMembers, cluster, err
		}
	case s.Expect > 0:
		return s.bootstrapOrJoin(ctx, giveUp)
	}

	return s.joinOrAwaitInit(ctx, giveUp)
}

// BelongToLedger makes this silo's store a member of the ledger's group, too: as an initial member if it has bootstrapped the
// cluster, and otherwise by sending a join request.
func (s *Joiner) BelongToLedger(ctx context.Context, cluster string, initialMembers []consensus.Server) (*consensus.Store, string, error) {
	if len(initialMembers) > 0 {
		return s.Self.Store.FoundPart(ledgers.LedgerPart, initialMembers)
	}

	ledgerStore, err := s.Self.Store.Part(ledgers.LedgerPart)
	if err != nil {
		return nil, "", err
	}
	if f, joined := ledgerStore.Founded(); joined {
		return ledgerStore, f.ClusterID, nil
	}

	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)

	id, err := s.join(ctx, giveUp, ledgerStore, ledgers.LedgerGroup)
	if err == nil && id != consensus.PartOf(cluster, ledgers.LedgerPart) {
		err = fmt.Errorf("it belongs to another cluster, %s", id)
	}

	return ledgerStore, id, err
}

// bootstrappedWithoutUs reports whether err means that other silos have bootstrapped the cluster without this store, which may
// join it.
func bootstrappedWithoutUs(err error) bool {
	foreign := new(*consensus.ForeignStore)
	return errors.As(err, foreign) && (*foreign).Late
}

// newRequester returns a function that sends a request to another silo. The function calls giveUp if the other silo refuses this
// one as foreign.
func (s *Joiner) newRequester(giveUp context.CancelCauseFunc) func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, service actor.Service, payload []byte) ([]byte, error) {
		b, err := s.Self.Node.RequestPeer(ctx, actor.Peer{Addr: addr, Silo: true}, service, payload)
		if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
			giveUp(foreign)
		}
		return b, err
	}
}

// unansweredSilos tracks the silos of a list that have not answered yet.
type unansweredSilos struct {
	mu    sync.Mutex
	addrs map[string]error // the error of the last request, by address
}

func (s *unansweredSilos) record(addr string, err error) {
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

// attrs returns log attributes that name the silos that have yet to be started, and why the first has not answered. It is empty
// if all answer.
func (s *unansweredSilos) attrs() []any {
	s.mu.Lock()
	defer s.mu.Unlock()

	if len(s.addrs) == 0 {
		return nil
	}

	addrs := slices.Sorted(maps.Keys(s.addrs))
	return []any{slog.String("start", strings.Join(addrs, ",")), slog.Any("cause", s.addrs[addrs[0]])}
}

// SayWaiting tells monitors what the startup is waiting for, until stop is called. It also logs that if the wait is long.
func (s *Joiner) SayWaiting(awaited string) (stop func()) {
	s.Awaited.Store(&awaited)
	t := time.AfterFunc(logWaitingAfter, func() { s.Self.Log.Info("waiting "+awaited, s.unanswered.attrs()...) })
	return func() {
		t.Stop()
		s.Awaited.Store(nil)
	}
}

// logWaitingAfter is how long a startup waits before it logs what it is waiting for.
const logWaitingAfter = 2 * time.Second

// bootstrapWith bootstraps the cluster with all silos of a list, or finds that it is already bootstrapped.
func (s *Joiner) bootstrapWith(ctx context.Context, list []string, giveUp context.CancelCauseFunc) ([]consensus.Server, string, error) {
	request := s.newRequester(giveUp)
	return consensus.Found(ctx, s.Self.Store, s.Self.Addr, list, func(ctx context.Context, addr string) (consensus.Answer, error) {
		b, err := request(ctx, addr, link.ServiceFounding, nil)
		s.unanswered.record(addr, err)
		if err != nil {
			return consensus.Answer{}, err
		}

		return consensus.DecodeAnswer(b)
	})
}

// bootstrapOrJoin bootstraps the cluster when Join yields as many silos as are expected. If one of those silos belongs to a
// cluster, this silo joins that cluster, however many silos there are.
//
// What Join yields may change. So each attempt to bootstrap lasts for resolveInterval at most, and then Join is resolved again.
// If Join no longer yields a valid list, a store that has promised continues with the list of its promise.
func (s *Joiner) bootstrapOrJoin(ctx context.Context, giveUp context.CancelCauseFunc) ([]consensus.Server, string, error) {
	lastErr := errors.New("it has not answered")
	for ctx.Err() == nil {
		list, listErr := s.resolveExpected(ctx)
		if ctx.Err() != nil { // the context's error would hide the real reason
			break
		}

		if promised := promisedAddrs(s.Self.Store); listErr != nil && promised != nil { // more silos have appeared since the promise
			list = promised
			listErr = nil
		}

		if listErr == nil {
			if err := s.CheckPorts(list); err != nil {
				return nil, "", err
			}

			attemptCtx, cancel := context.WithTimeout(ctx, resolveInterval)
			initialMembers, id, err := s.bootstrapWith(attemptCtx, list, giveUp)
			cancel()

			if bootstrappedWithoutUs(err) {
				return s.joinOrAwaitInit(ctx, giveUp)
			}
			if !errors.As(err, new(*consensus.NotFounded)) || ctx.Err() != nil {
				return initialMembers, id, err
			}

			continue
		}

		_, clusterExists, err := s.probeSeeds(ctx, s.withoutSelf(list), "")
		if clusterExists {
			return s.joinOrAwaitInit(ctx, giveUp)
		}

		if errors.As(err, new(*actor.Foreign)) {
			listErr = fmt.Errorf("%w; %w", listErr, err)
		}

		if listErr.Error() != lastErr.Error() {
			lastErr = listErr
			awaited := fmt.Sprintf("for a silo of a cluster, or for the %d silos that bootstrap one: by %s (%v)", s.Expect, s.Source, listErr)
			s.Awaited.Store(&awaited)
			s.Self.Log.Info("waiting " + awaited)
		}

		backoff.Sleep(ctx, resolveDelay)
	}

	return nil, "", s.Unresolved(lastErr, context.Cause(ctx))
}

// resolveDelay is the time between two lookups of a Join that does not yield the initial members.
const resolveDelay = 500 * time.Millisecond

// resolveExpected returns what Join yields, with an error unless that is Config.Expect addresses including this silo's.
func (s *Joiner) resolveExpected(ctx context.Context) ([]string, error) {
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

// resolveJoin returns the addresses that Join yields now. Addresses of the other IP version are ignored.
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

// withoutSelf returns addresses without this silo's.
func (s *Joiner) withoutSelf(addrs []string) []string {
	return slices.DeleteFunc(slices.Clone(addrs), func(addr string) bool { return addr == s.Self.Addr })
}

// join makes a store a member of a group of the cluster that the silos of Join belong to. Each attempt resolves Join, finds the
// seeds that answer, and sends them join requests for resolveInterval at most. The attempts continue while no silo admits the store
// (*consensus.NotJoined).
func (s *Joiner) join(ctx context.Context, giveUp context.CancelCauseFunc, store *consensus.Store, group byte) (string, error) {
	ownLogAddr, err := address.OfLog(s.Self.Addr)
	if err != nil {
		return "", s.Invalid("Advertise", err.Error())
	}

	request := s.newRequester(giveUp)
	var refusal error // set if no retry can succeed
	requestAdmission := func(ctx context.Context, seed string, a consensus.Application) (consensus.Admission, error) {
		a.Format = view.Format
		b, err := consensus.EncodeApplication(a)
		if err == nil {
			b, err = request(ctx, seed, link.ServiceAdmit, append([]byte{group}, b...))
		}

		if err != nil && strings.Contains(err.Error(), unsharedFilesMessage) {
			refusal = s.Invalid("Files", unsharedFilesMessage)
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
		seeds = s.withoutSelf(seeds)
		if err == nil && len(seeds) == 0 {
			err = fmt.Errorf("%s yields no silo but this one", s.Source)
		}

		if err == nil {
			seeds, _, err = s.probeSeeds(ctx, seeds, s.Self.Cluster())
			if foreign := (*actor.Foreign)(nil); errors.As(err, &foreign) {
				giveUp(foreign)
			}
		}

		// A build that would misread the cluster's data is refused before it becomes a member. JudgeByOthers asks two seeds for the
		// cluster's schemas, which describe the stored types, and checks this build against them.
		if err == nil && group == ledgers.MembershipGroup {
			if err := s.Exchange.JudgeByOthers(ctx, seeds[:min(len(seeds), 2)]); err != nil {
				return "", err
			}
		}

		if err == nil {
			attemptCtx, cancel := context.WithTimeout(ctx, resolveInterval)
			var cluster string
			cluster, err = consensus.Join(attemptCtx, store, ownLogAddr, seeds, requestAdmission)
			cancel()
			err = cmp.Or(refusal, err)
			if err == nil || !errors.As(err, new(*consensus.NotJoined)) {
				return cluster, err
			}
		}

		err = s.withIgnored(err, ignored)
		if !backoff.Sleep(ctx, joinDelay) {
			return "", fmt.Errorf("%w (%w)", err, context.Cause(ctx))
		}

		explain(err)
	}
}

// joinDelay is the time between two attempts to join.
const joinDelay = 100 * time.Millisecond
