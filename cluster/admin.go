package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/actor/backoff"
	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
)

// The Operator, and its commands for silos. Drain and Remove have three steps, on the caller's goroutine: find the silo with an
// inspection (inspect.go), send the command over link.ServiceAdmin, and poll with further inspections until the command has taken
// effect. The silos do the work, so an accepted command continues if the caller disconnects.
//
// An inspection asks all silos for their state. In its SiloReport, Silent is the reason why a silo did not answer, or empty if it did.
// The membership log is the Raft log that stores the membership.

// The reasons why a command is refused, as the Cause of a [*Refused]. Nothing was changed.
var (
	ErrNotOperator = errors.New("only an administrator may do that")
	ErrUnknownSilo = errors.New("there is no such silo")
	ErrAmbiguous   = errors.New("several stores have that address")
	ErrUnreachable = errors.New("it does not answer")
	ErrNotNow      = errors.New("it cannot be done now")
	ErrOnlySilo    = errors.New("no other silo can take over what it holds")
	ErrAlive       = errors.New("it is still running")
	ErrNoMajority  = errors.New("a majority of the voting silos would be missing")
	ErrFounded     = errors.New("it already belongs to a cluster")
	ErrWrongList   = errors.New("it cannot bootstrap a cluster with that list")
)

// ErrNotHandedOver means that a drained silo has left the cluster, but may have the only copy of some writes to variables.
var ErrNotHandedOver = errors.New("it has left without handing its variables over")

// causeByStatus maps the status of a silo's reply to the Cause of a *Refused.
var causeByStatus = map[link.AdminStatus]error{
	link.AdminDenied: ErrNotOperator, link.AdminLater: ErrNotNow, link.AdminUnknown: ErrUnknownSilo, link.AdminAlone: ErrOnlySilo,
	link.AdminLiving: ErrAlive, link.AdminMajority: ErrNoMajority, link.AdminMember: ErrFounded, link.AdminList: ErrWrongList,
}

// Refused is the error for a command that was not carried out. It wraps Cause.
type Refused struct {
	Order  string // the command: drain, remove, init, backup or return-rights
	Silo   string // as the command named it, or its address
	Cause  error
	Detail string // what is wrong, and what to do
}

func (e *Refused) Error() string {
	text := fmt.Sprintf("cluster: %s %s: %v", e.Order, e.Silo, e.Cause)
	if e.Detail != "" {
		text += ": " + e.Detail
	}
	return text
}

func (e *Refused) Unwrap() error { return e.Cause }

// Unfinished is the error for a command that was accepted, but had not completed when the context ended. The command continues in
// the cluster: repeat it to wait for its completion. Unfinished wraps the context's error.
type Unfinished struct {
	Order, Silo string
	Last        Progress // the last progress of a drain or a removal
	Waiting     string   // what it was waiting for
	Cause       error
}

func (e *Unfinished) Error() string {
	return fmt.Sprintf("cluster: %s %s is not done yet: %s: %v. It continues. Repeat the command to wait longer", e.Order, e.Silo, e.Waiting, e.Cause)
}

func (e *Unfinished) Unwrap() error { return e.Cause }

// Progress describes how far a command has come.
type Progress struct {
	State string `json:"state"`           // of the silo, as in a SiloReport; empty if neither the membership nor a log has it
	Held  int    `json:"held"`            // slots that it still holds
	Log   string `json:"log"`             // as in a SiloReport
	Bytes int64  `json:"bytes,omitempty"` // of a backup, received so far
	// NoHandover reports that a drain found the silo already dead, and that the silo may have the only copy of some writes.
	NoHandover bool `json:"noHandover,omitempty"`
}

// Operator is an administrator's connection to a cluster, through which it changes the cluster's silos. Its methods may be called
// from any goroutine. Silos accept commands from anyone who has the cluster's secret, or a certificate with a name in their
// Config.Operators. If there is neither TLS nor a secret, they accept commands from anyone on their own machine.
type Operator struct {
	node  any // see nodeOf
	seeds []string
}

// nodeOf returns the Operator's node, whose type is hidden, for the same reason as in stateOf (client.go).
func nodeOf(o *Operator) *actor.Node { return o.node.(*actor.Node) }

// Operate starts an Operator for the cluster that c.Silos names. It uses the same fields of the Config as Inspect. secret is the
// silos' Config.Secret, or empty. With TLS it is accepted only together with a silo's certificate. Errors: *ConfigError, and
// *NoSilo if Silos yields no address. Close ends the Operator.
func Operate(ctx context.Context, c Config, secret string) (*Operator, error) {
	node, seeds, err := startAdminNode(ctx, c, secret)
	if err != nil {
		return nil, err
	}
	return &Operator{node, seeds}, nil
}

// Close disconnects. Commands that were accepted continue.
//
//go:noinline
func (o *Operator) Close() error { return stopAdminNode(context.Background(), nodeOf(o)) }

// Inspect reports the state of the cluster; see the function Inspect.
//
//go:noinline
func (o *Operator) Inspect(ctx context.Context, options Inspection) (*Report, error) {
	return inspect(ctx, nodeOf(o), o.seeds, options)
}

const (
	commandTimeout = 2 * time.Second        // for one request
	retryInterval  = 200 * time.Millisecond // the delay between two polls or attempts
	// retryTimeLimit is how long a command is retried while silos reply that they cannot take it now.
	retryTimeLimit = 10 * time.Second
	// handOverLimit exceeds the time for which a silo that has left keeps trying to hand its variables over.
	handOverLimit = 10 * time.Second
)

// Drain makes a silo, named by its address or its store's id, leave the cluster. The silo hands everything over to the other
// silos, and its process ends as after SIGTERM (see silo.ErrLeft). Drain returns when the silo is dead in the membership and
// holds nothing. Meanwhile it calls progress, which may be nil. The store may come back until it is removed. A silo that is
// already dead counts as drained, even if it has crashed, unless it has recorded a failed handover.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrUnreachable (remove the silo when the others have declared it dead),
// ErrOnlySilo, ErrNotNow while it joins, ErrNotOperator; *Unfinished; ErrNotHandedOver (start the silo, and drain it again).
func (o *Operator) Drain(ctx context.Context, name string, progress func(Progress)) error {
	cmd := siloCommand{Operator: o, command: "drain", name: name, progress: progress}
	if err := cmd.find(ctx); err != nil {
		return err
	}

	notHandedOver := fmt.Errorf("cluster: drain %s: %w. Removing it now may lose writes: start it, and drain it again", name, ErrNotHandedOver)
	if cmd.silo.handoverFailed && cmd.silo.lacksHandover() {
		return notHandedOver
	}

	if cmd.silo.lacksHandover() && progress != nil {
		progress(Progress{State: cmd.silo.State, Log: cmd.silo.Log, NoHandover: true})
	}

	if cmd.silo.State == stateDead {
		return nil
	}
	if cmd.silo.State == stateAbsent {
		return cmd.refused(ErrUnknownSilo, "its store takes part in a log, but the membership does not have it. Start it, or remove it")
	}

	request := &link.AdminRequest{Op: link.AdminDrain, Silo: cmd.silo.ID}
	if err := cmd.send(ctx, func() []string { return []string{cmd.silo.Addr} }, request); err != nil {
		return err
	}

	lastAlive := time.Now()
	lacksHandover := false
	err := cmd.waitUntil(ctx, func(s SiloReport) string {
		lacksHandover = s.lacksHandover()
		if s.State != stateDead {
			lastAlive = time.Now()
		}

		switch {
		// A removal of the store would cut the handover short.
		case s.State == stateDead && !s.handedOver && (s.Silent == "" || lacksHandover) && time.Since(lastAlive) < handOverLimit:
			return "it hands its variables over"
		// The silo has left the membership, but still runs, and votes in ledgers whose replicas another silo can take.
		case s.State == stateDead && s.Silent == "" && s.ledgersToHandOver > 0:
			return fmt.Sprintf("it hands %d ledgers over", s.ledgersToHandOver)
		// Another incarnation means that the drained process has ended, and that the silo was started again.
		case s.State == stateDead || s.Incarnation != cmd.silo.Incarnation:
			return ""
		case s.State == view.Leaving.String() && s.Slots == 0:
			return "it hands its variables over"
		}

		return fmt.Sprintf("it is %s and holds %d slots", s.State, s.Slots)
	}, nil)
	if err == nil && lacksHandover {
		return notHandedOver
	}

	return err
}

// Remove removes a store, named by its id or by its silo's address, from the cluster permanently: its directory can never come
// back. It returns when the silo is dead in the membership, and the store is in no log any more. Without force, a silo that is
// still running is not removed (ErrAlive): drain it first. With force, its lease expires, and its calls are aborted.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrAmbiguous, ErrAlive, ErrNoMajority, ErrNotNow while no silo
// leads the membership log or one of several ledgers may need the store, ErrNotOperator; *Unfinished.
func (o *Operator) Remove(ctx context.Context, name string, force bool, progress func(Progress)) error {
	cmd := siloCommand{Operator: o, command: "remove", name: name, progress: progress, requireUnique: true}
	if err := cmd.find(ctx); err != nil {
		return err
	}

	request := &link.AdminRequest{Op: link.AdminRemove, Silo: cmd.silo.ID, Force: force}
	if err := cmd.send(ctx, cmd.otherSilos, request); err != nil {
		return err
	}

	lastSent := time.Now()
	return cmd.waitUntil(ctx, func(s SiloReport) string {
		switch {
		case s.State != stateDead && s.State != stateAbsent:
			return fmt.Sprintf("it is %s, until its lease has run out", s.State)
		case s.Log != LogNone:
			return "it is still a " + s.Log + " in the logs"
		}

		return ""
	}, func() error { // repeat the command every second, because a new leader of the membership log does not know of it
		if time.Since(lastSent) < time.Second {
			return nil
		}
		lastSent = time.Now()
		return cmd.send(ctx, cmd.otherSilos, request)
	})
}

// ReturnRights lets the other silos use a removed store's rights to bounded counters, which are the amounts that only this store
// was allowed to subtract. The cluster does that automatically only if the store's silo was drained or shut down gracefully. Any
// other silo may still be running: make sure that it is not. Amounts that it has consumed without telling another silo can then
// be consumed again.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrAlive if the store was not removed, ErrNotNow, ErrNotOperator.
func (o *Operator) ReturnRights(ctx context.Context, store string) error {
	cmd := siloCommand{Operator: o, command: "return-rights", name: store}
	if _, err := cmd.inspectSilos(ctx); err != nil {
		return err
	}
	return cmd.send(ctx, cmd.otherSilos, &link.AdminRequest{Op: link.AdminReturnRights, Silo: view.SiloID(store)})
}

// siloCommand is the state of one Drain, Remove or ReturnRights.
type siloCommand struct {
	*Operator
	command, name string
	requireUnique bool // if set, an address that several stores have is ambiguous, even if only one of them is alive
	progress      func(Progress)

	silo  SiloReport // the target silo, as it was when it was found
	addrs []string   // the silos that answered the last inspection, with the leader of the membership log first
}

func (w *siloCommand) refused(cause error, format string, args ...any) error {
	return &Refused{w.command, w.name, cause, fmt.Sprintf(format, args...)}
}

// find sets w.silo to the silo whose store id or address is w.name.
func (w *siloCommand) find(ctx context.Context) error {
	r, err := w.inspectSilos(ctx)
	if err != nil {
		return err
	}

	var found []SiloReport
	for _, s := range r.Silos {
		if string(s.ID) == w.name {
			found = []SiloReport{s}
			break
		}

		if s.Addr == w.name {
			found = append(found, s)
		}
	}

	if len(found) > 1 && !w.requireUnique { // prefer the live store
		found = slices.DeleteFunc(found, func(s SiloReport) bool { return s.State == stateDead || s.State == stateAbsent })
	}

	var names []string
	switch len(found) {
	case 1:
		w.silo = found[0]
		return nil
	case 0:
		for _, s := range r.Silos {
			names = append(names, fmt.Sprintf("%s (%s)", s.Addr, s.ID))
		}
		return w.refused(ErrUnknownSilo, "the members are %s", strings.Join(names, ", "))
	}

	for _, s := range found {
		names = append(names, fmt.Sprintf("%s, which is %s", s.ID, s.State))
	}

	return w.refused(ErrAmbiguous, "say which by its store id: %s", strings.Join(names, "; "))
}

// inspectSilos inspects the cluster, and remembers the addresses of the silos that answered.
func (w *siloCommand) inspectSilos(ctx context.Context) (*Report, error) {
	seeds := w.seeds
	for _, addr := range w.addrs {
		if !slices.Contains(seeds, addr) {
			seeds = append(slices.Clone(seeds), addr)
		}
	}

	r, err := inspect(ctx, nodeOf(w.Operator), seeds, Inspection{})
	if err != nil {
		return nil, err
	}

	w.addrs = w.addrs[:0]
	for _, s := range r.Silos {
		if s.Leads {
			w.addrs = slices.Insert(w.addrs, 0, s.Addr)
		} else if s.Silent == "" {
			w.addrs = append(w.addrs, s.Addr)
		}
	}

	return r, nil
}

// otherSilos returns the silos to which a command about the target silo can be sent.
func (w *siloCommand) otherSilos() []string {
	others := slices.DeleteFunc(slices.Clone(w.addrs), func(addr string) bool { return addr == w.silo.Addr })
	if len(others) == 0 {
		return w.addrs
	}
	return others
}

// send sends a command to each silo that targets returns, in turn, until one accepts it or refuses it definitively. While the
// silos answer AdminLater, it retries for retryTimeLimit.
func (w *siloCommand) send(ctx context.Context, targets func() []string, r *link.AdminRequest) error {
	retryCtx, cancel := context.WithTimeout(ctx, retryTimeLimit)
	defer cancel()

	var lastTransientErr error // the last reason that a silo gave
	for {
		lastErr := w.refused(ErrUnreachable, "no silo can be asked")
		for _, addr := range targets() {
			reply, err := w.ask(retryCtx, addr, r)
			switch {
			case err != nil && retryCtx.Err() != nil && lastTransientErr != nil: // a request that is cut short hides the real reason
				return lastTransientErr
			case err != nil && len(targets()) == 1:
				return w.refused(ErrUnreachable, "%v", err)
			case err != nil:
				lastErr = w.refused(ErrUnreachable, "%s: %v", addr, err)
				continue
			case reply.Status == link.AdminOK:
				return nil
			}

			lastErr = w.refused(causeByStatus[reply.Status], "%s", reply.Detail)
			if reply.Status != link.AdminLater {
				return lastErr
			}

			lastTransientErr = lastErr
		}

		if !backoff.Sleep(retryCtx, retryInterval) {
			return lastErr
		}
	}
}

// ask sends a command to one silo.
func (o *Operator) ask(ctx context.Context, addr string, r *link.AdminRequest) (*link.AdminReply, error) {
	ctx, cancel := context.WithTimeout(ctx, commandTimeout)
	defer cancel()

	b, err := nodeOf(o).Request(ctx, addr, link.ServiceAdmin, r.Append(nil))
	if err != nil {
		return nil, err
	}

	return link.DecodeAdminReply(b)
}

// waitUntil polls the cluster until pending returns "" for the silo, or the silo is no longer listed. pending describes what the
// command is still waiting for. resend, if set, is called before each further inspection.
func (w *siloCommand) waitUntil(ctx context.Context, pending func(SiloReport) string, resend func() error) error {
	unfinished := &Unfinished{Order: w.command, Silo: w.name, Waiting: "no silo has reported its state"}
	for {
		r, err := w.inspectSilos(ctx)
		if err == nil {
			i := slices.IndexFunc(r.Silos, func(s SiloReport) bool { return s.ID == w.silo.ID })
			progress := Progress{Log: LogNone}
			if i >= 0 {
				s := r.Silos[i]
				progress = Progress{State: s.State, Held: s.Slots, Log: s.Log}
				unfinished.Waiting = pending(s)
			}

			unfinished.Last = progress
			if w.progress != nil {
				w.progress(progress)
			}

			if i < 0 || unfinished.Waiting == "" {
				return nil
			}
		} else {
			unfinished.Waiting = err.Error()
		}

		if !backoff.Sleep(ctx, retryInterval) {
			unfinished.Cause = context.Cause(ctx)
			return unfinished
		}

		if resend != nil {
			// A repeated command may find no silo that can take it, or find that the store is already gone. The next inspection
			// decides the outcome.
			if err := resend(); err != nil && ctx.Err() == nil && !errors.Is(err, ErrNotNow) &&
				!errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrUnknownSilo) {
				return err
			}
		}
	}
}

// Init bootstraps a cluster from silos that are waiting to join one, because their Config.Join is not a list of the bootstrap
// silos and they have no Config.Expect. addrs are the advertised addresses of all bootstrap silos. Init first asks each silo, and
// does nothing unless all of them can bootstrap the cluster. It returns the cluster's id when all of them have done so.
//
// Errors: *Refused with ErrUnreachable, ErrFounded if a silo already belongs to a cluster, ErrWrongList if the list lacks a
// silo's own address or the silo cannot bootstrap a cluster with it, ErrNotNow, ErrNotOperator; *Unfinished, after which the
// command may be repeated. Silos bootstrap the cluster only when all of them have received the same list. Until then, a silo that
// is restarted forgets the list.
func (o *Operator) Init(ctx context.Context, addrs []string) (cluster string, err error) {
	retryCtx, cancel := context.WithTimeout(ctx, retryTimeLimit)
	defer cancel()

	for {
		// First ask whether each silo would accept the list. That changes nothing.
		_, err = o.askEach(retryCtx, addrs, link.AdminAsk, addrs)
		if err == nil || !errors.Is(err, ErrNotNow) || retryCtx.Err() != nil {
			break
		}
		backoff.Sleep(retryCtx, retryInterval)
	}

	if err != nil {
		return "", err
	}
	if _, err := o.askEach(ctx, addrs, link.AdminInit, addrs); err != nil {
		return "", &Unfinished{Order: "init", Silo: strings.Join(addrs, ","), Waiting: "some silos have received the command: " + err.Error(), Cause: err}
	}

	for {
		// Without a list, AdminAsk only asks whether a silo belongs to a cluster by now.
		replies, err := o.askEach(ctx, addrs, link.AdminAsk, nil)
		waiting := ""
		if err != nil {
			waiting = err.Error()
		}

		for addr, r := range replies {
			if r.Cluster == "" || r.Waiting {
				waiting = addr + " has not bootstrapped the cluster yet"
			}
		}

		if waiting == "" {
			return commonCluster(replies)
		}
		if !backoff.Sleep(ctx, retryInterval) {
			return "", &Unfinished{Order: "init", Silo: strings.Join(addrs, ","), Waiting: waiting, Cause: context.Cause(ctx)}
		}
	}
}

// commonCluster returns the id of the cluster that all replying silos belong to, or an error if they differ.
func commonCluster(replies map[string]*link.AdminReply) (cluster string, err error) {
	for addr, r := range replies {
		if cluster != "" && r.Cluster != cluster {
			return "", &Refused{
				"init",
				addr,
				ErrFounded,
				fmt.Sprintf("it has become a member of cluster %s meanwhile, and others of %s: their Config.Join names silos of different clusters",
					r.Cluster, cluster),
			}
		}

		cluster = r.Cluster
	}

	return cluster, nil
}

// askEach sends op, with list as its argument, to all silos in addrs concurrently.
func (o *Operator) askEach(ctx context.Context, addrs []string, op link.AdminOp, list []string) (map[string]*link.AdminReply, error) {
	var mu sync.Mutex
	replies := map[string]*link.AdminReply{}
	var group errgroup.Group
	group.SetLimit(maxConcurrentRequests)

	for _, addr := range addrs {
		group.Go(func() error {
			r, err := o.ask(ctx, addr, &link.AdminRequest{Op: op, Addrs: list})
			switch {
			case err != nil:
				return &Refused{"init", addr, ErrUnreachable, fmt.Sprintf("all silos of the list must be up: %v", err)}
			case r.Status == link.AdminList && r.Addr != "" && r.Addr != addr:
				return &Refused{"init", addr, ErrWrongList, fmt.Sprintf("the silo there is known to others as %s (its Config.Advertise): name it so", r.Addr)}
			case r.Status != link.AdminOK:
				return &Refused{"init", addr, causeByStatus[r.Status], r.Detail}
			}

			mu.Lock()
			defer mu.Unlock()

			replies[addr] = r
			return nil
		})
	}

	return replies, group.Wait()
}
