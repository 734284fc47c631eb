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

// The Operator, and its orders about silos. Drain and Remove have three steps, on the caller's goroutine: find the silo by
// an inspection (inspect.go), send the order over link.ServiceAdmin, and inspect again and again until the order has taken
// effect. The silos do the work, so an accepted order goes on if the caller leaves.

// The reasons why an order is refused, as the Cause of a [*Refused]. Nothing
// was changed.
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
	ErrWrongList   = errors.New("it cannot found a cluster with that list")
)

// ErrNotHandedOver says that a drained silo has left the cluster, but may have the only copy of some writes to variables.
var ErrNotHandedOver = errors.New("it has left without handing its variables over")

// causes are by the status that a silo answers with.
var causes = map[link.AdminStatus]error{
	link.AdminDenied: ErrNotOperator, link.AdminLater: ErrNotNow, link.AdminUnknown: ErrUnknownSilo, link.AdminAlone: ErrOnlySilo,
	link.AdminLiving: ErrAlive, link.AdminMajority: ErrNoMajority, link.AdminMember: ErrFounded, link.AdminList: ErrWrongList,
}

// Refused says that an order was not carried out, and why. It wraps Cause.
type Refused struct {
	Order  string // drain, remove, init, backup or return-rights
	Silo   string // as the order named it, or its address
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

// Unfinished says that an order was accepted, but not carried out when the context ended. It goes on. Give the same
// order again to wait for its end. It wraps the context's error.
type Unfinished struct {
	Order, Silo string
	Last        Progress // of drain and remove
	Waiting     string   // what it was waiting for
	Cause       error
}

func (e *Unfinished) Error() string {
	return fmt.Sprintf("cluster: %s %s is not done yet: %s: %v. It goes on. Give the same order again to wait longer", e.Order, e.Silo, e.Waiting, e.Cause)
}

func (e *Unfinished) Unwrap() error { return e.Cause }

// Progress says how far an order has come.
type Progress struct {
	State string `json:"state"`           // of the silo, as in a SiloReport; empty if neither the membership nor a log has it
	Held  int    `json:"held"`            // slots that it still holds
	Log   string `json:"log"`             // as in a SiloReport
	Bytes int64  `json:"bytes,omitempty"` // of a backup, received so far
	// NoHandover says that a drain has found the silo dead already, and that it may have the only copy of some writes.
	NoHandover bool `json:"noHandover,omitempty"`
}

// Operator changes which silos a cluster has. Its methods may be called from any goroutine. Silos accept
// orders from whoever has the cluster's secret, or a certificate with a name in their Config.Operators. If there is
// neither TLS nor a secret, they accept them from everybody on their own machine.
type Operator struct {
	node  any // see nodeOf
	seeds []string
}

// nodeOf hides the type of a node, for the same reason as connectedOf.
func nodeOf(o *Operator) *actor.Node { return o.node.(*actor.Node) }

// Operate starts an Operator for the cluster that c.Silos names. It uses the same fields of the Config as Inspect.
// secret is the silos' Config.Secret, or empty. With TLS it counts only together with a silo's certificate. Errors:
// *ConfigError, and *NoSilo if Silos yields no address. Close ends the Operator.
func Operate(ctx context.Context, c Config, secret string) (*Operator, error) {
	node, seeds, err := startAdminNode(ctx, c, secret)
	if err != nil {
		return nil, err
	}
	return &Operator{node, seeds}, nil
}

// Close disconnects. Orders that were accepted go on.
//
//go:noinline
func (o *Operator) Close() error { return stopAdminNode(context.Background(), nodeOf(o)) }

// Inspect reports the state of the cluster; see the function Inspect.
//
//go:noinline
func (o *Operator) Inspect(ctx context.Context, what Inspection) (*Report, error) {
	return inspect(ctx, nodeOf(o), o.seeds, what)
}

const (
	orderTimeout = 2 * time.Second        // of one request
	orderEvery   = 200 * time.Millisecond // the pause between two polls or tries
	// notNowLimit is how long silos may say that they cannot take an order now.
	notNowLimit = 10 * time.Second
	// handOverLimit is longer than a silo that has left tries to hand its variables over.
	handOverLimit = 10 * time.Second
)

// Drain makes a silo, named by its address or its store's id, leave the cluster. The silo gives everything to the
// others, and its process ends as after SIGTERM (see silo.ErrLeft). Drain returns when the silo is dead in the
// membership and holds nothing. Meanwhile it calls progress, which may be nil. The store may come back until it is
// removed. A silo that is already dead counts as drained, even if it has crashed, unless it has recorded a failed handover.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrUnreachable (remove the silo when the others have found it dead),
// ErrOnlySilo, ErrNotNow while it joins, ErrNotOperator; *Unfinished; ErrNotHandedOver (start the silo, and drain it again).
func (o *Operator) Drain(ctx context.Context, name string, progress func(Progress)) error {
	w := siloOrder{Operator: o, order: "drain", name: name, progress: progress}
	if err := w.find(ctx); err != nil {
		return err
	}

	notHandedOver := fmt.Errorf("cluster: drain %s: %w. Removing it now may lose writes: start it, and drain it again", name, ErrNotHandedOver)
	if w.silo.stranded && w.silo.lacksHandover() {
		return notHandedOver
	}

	if w.silo.lacksHandover() && progress != nil {
		progress(Progress{State: w.silo.State, Log: w.silo.Log, NoHandover: true})
	}

	if w.silo.State == stateDead {
		return nil
	}
	if w.silo.State == stateAbsent {
		return w.refused(ErrUnknownSilo, "its store takes part in a log, but the membership does not have it. Start it, or remove it")
	}

	request := &link.AdminRequest{Op: link.AdminDrain, Silo: w.silo.ID}
	if err := w.give(ctx, func() []string { return []string{w.silo.Addr} }, request); err != nil {
		return err
	}

	lastAlive := time.Now()
	lacksHandover := false
	err := w.until(ctx, func(s SiloReport) string {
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
		case s.State == stateDead || s.Incarnation != w.silo.Incarnation:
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

// Remove removes a store, named by its id or by its silo's address, from the cluster for good: its directory can
// never come back. It returns when the silo is dead in the membership, and the store is in no log any more. Without
// force, a silo that is still running is not removed (ErrAlive): drain it first. With force, its lease runs out, and
// its calls are cut off.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrAmbiguous, ErrAlive, ErrNoMajority, ErrNotNow while no silo
// leads the membership log or one of several ledgers may need the store, ErrNotOperator; *Unfinished.
func (o *Operator) Remove(ctx context.Context, name string, force bool, progress func(Progress)) error {
	w := siloOrder{Operator: o, order: "remove", name: name, progress: progress, exact: true}
	if err := w.find(ctx); err != nil {
		return err
	}

	request := &link.AdminRequest{Op: link.AdminRemove, Silo: w.silo.ID, Force: force}
	if err := w.give(ctx, w.others, request); err != nil {
		return err
	}

	again := time.Now()
	return w.until(ctx, func(s SiloReport) string {
		switch {
		case s.State != stateDead && s.State != stateAbsent:
			return fmt.Sprintf("it is %s, until its lease has run out", s.State)
		case s.Log != LogNone:
			return "it is still a " + s.Log + " in the logs"
		}

		return ""
	}, func() error { // repeat the order each second: a new leader of the membership log does not know of it
		if time.Since(again) < time.Second {
			return nil
		}
		again = time.Now()
		return w.give(ctx, w.others, request)
	})
}

// ReturnRights lets the other silos use the rights that a removed store has to bounded counters. The cluster does that by
// itself only if the store's silo was drained or stopped in order. Any other may still run: make sure that it does not. What it
// has taken without telling another silo can then be taken again.
//
// Errors: *NoSilo; *Refused with ErrUnknownSilo, ErrAlive if the store was not removed, ErrNotNow, ErrNotOperator.
func (o *Operator) ReturnRights(ctx context.Context, store string) error {
	w := siloOrder{Operator: o, order: "return-rights", name: store}
	if _, err := w.look(ctx); err != nil {
		return err
	}
	return w.give(ctx, w.others, &link.AdminRequest{Op: link.AdminReturnRights, Silo: view.SiloID(store)})
}

// siloOrder is the state of one Drain, Remove or ReturnRights.
type siloOrder struct {
	*Operator
	order, name string
	exact       bool // an address that several stores have is ambiguous, even if only one of them lives
	progress    func(Progress)

	silo  SiloReport // when it was found
	addrs []string   // of the silos that answered last, the leader of the membership log first
}

func (w *siloOrder) refused(cause error, format string, args ...any) error {
	return &Refused{w.order, w.name, cause, fmt.Sprintf(format, args...)}
}

// find sets w.silo to the silo whose store id or address is w.name.
func (w *siloOrder) find(ctx context.Context) error {
	r, err := w.look(ctx)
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

	if len(found) > 1 && !w.exact { // the living one is meant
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

// look asks the silos how they are, and remembers where they are.
func (w *siloOrder) look(ctx context.Context) (*Report, error) {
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

// others are the silos that can be asked about this one.
func (w *siloOrder) others() []string {
	others := slices.DeleteFunc(slices.Clone(w.addrs), func(addr string) bool { return addr == w.silo.Addr })
	if len(others) == 0 {
		return w.addrs
	}
	return others
}

// give sends an order to the silos of to, one after the other, until one accepts it or refuses it for good. While they
// answer AdminLater, it tries again for notNowLimit.
func (w *siloOrder) give(ctx context.Context, to func() []string, r *link.AdminRequest) error {
	patient, cancel := context.WithTimeout(ctx, notNowLimit)
	defer cancel()

	var later error // the last reason that a silo gave
	for {
		last := w.refused(ErrUnreachable, "no silo can be asked")
		for _, addr := range to() {
			reply, err := w.ask(patient, addr, r)
			switch {
			case err != nil && patient.Err() != nil && later != nil: // a request that is cut short hides the real reason
				return later
			case err != nil && len(to()) == 1:
				return w.refused(ErrUnreachable, "%v", err)
			case err != nil:
				last = w.refused(ErrUnreachable, "%s: %v", addr, err)
				continue
			case reply.Status == link.AdminOK:
				return nil
			}

			last = w.refused(causes[reply.Status], "%s", reply.Detail)
			if reply.Status != link.AdminLater {
				return last
			}

			later = last
		}

		if !backoff.Sleep(patient, orderEvery) {
			return last
		}
	}
}

// ask gives one silo an order.
func (o *Operator) ask(ctx context.Context, addr string, r *link.AdminRequest) (*link.AdminReply, error) {
	ctx, cancel := context.WithTimeout(ctx, orderTimeout)
	defer cancel()

	b, err := nodeOf(o).Request(ctx, addr, link.ServiceAdmin, r.Append(nil))
	if err != nil {
		return nil, err
	}

	return link.DecodeAdminReply(b)
}

// until inspects the cluster until missing returns "" for the silo, or the silo is no longer listed. missing says what there
// is still to wait for. again, if set, is called before each further inspection.
func (w *siloOrder) until(ctx context.Context, missing func(SiloReport) string, again func() error) error {
	unfinished := &Unfinished{Order: w.order, Silo: w.name, Waiting: "nobody has said how it is"}
	for {
		r, err := w.look(ctx)
		if err == nil {
			i := slices.IndexFunc(r.Silos, func(s SiloReport) bool { return s.ID == w.silo.ID })
			now := Progress{Log: LogNone}
			if i >= 0 {
				s := r.Silos[i]
				now = Progress{State: s.State, Held: s.Slots, Log: s.Log}
				unfinished.Waiting = missing(s)
			}

			unfinished.Last = now
			if w.progress != nil {
				w.progress(now)
			}

			if i < 0 || unfinished.Waiting == "" {
				return nil
			}
		} else {
			unfinished.Waiting = err.Error()
		}

		if !backoff.Sleep(ctx, orderEvery) {
			unfinished.Cause = context.Cause(ctx)
			return unfinished
		}

		if again != nil {
			// A repeated order may find no silo that can take it, or find the store gone already. The next inspection
			// decides.
			if err := again(); err != nil && ctx.Err() == nil && !errors.Is(err, ErrNotNow) &&
				!errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrUnknownSilo) {
				return err
			}
		}
	}
}

// Init founds a cluster of silos that wait for one to join, because their Config.Join is not a list of the founders
// and they have no Expect. addrs are the addresses of all founders, as they advertise them. Init first asks each
// silo, and nothing happens unless all of them can found the cluster. It returns the cluster's id when all have
// founded it.
//
// Errors: *Refused with ErrUnreachable, ErrFounded if a silo already belongs to a cluster, ErrWrongList if the list
// lacks a silo's own address or the silo cannot found a cluster with it, ErrNotNow, ErrNotOperator; *Unfinished,
// after which the same order may be given again. Silos found the cluster only when all of them have received the same
// list. Until then, a silo that is restarted forgets the list.
func (o *Operator) Init(ctx context.Context, addrs []string) (cluster string, err error) {
	patient, cancel := context.WithTimeout(ctx, notNowLimit)
	defer cancel()

	for {
		// First ask whether each silo would accept the list. That changes nothing.
		_, err = o.each(patient, addrs, link.AdminAsk, addrs)
		if err == nil || !errors.Is(err, ErrNotNow) || patient.Err() != nil {
			break
		}
		backoff.Sleep(patient, orderEvery)
	}

	if err != nil {
		return "", err
	}
	if _, err := o.each(ctx, addrs, link.AdminInit, addrs); err != nil {
		return "", &Unfinished{Order: "init", Silo: strings.Join(addrs, ","), Waiting: "some have been told: " + err.Error(), Cause: err}
	}

	for {
		// Without a list, AdminAsk only asks whether a silo belongs to a cluster by now.
		replies, err := o.each(ctx, addrs, link.AdminAsk, nil)
		waiting := ""
		if err != nil {
			waiting = err.Error()
		}

		for addr, r := range replies {
			if r.Cluster == "" || r.Waiting {
				waiting = addr + " has not founded it yet"
			}
		}

		if waiting == "" {
			return commonCluster(replies)
		}
		if !backoff.Sleep(ctx, orderEvery) {
			return "", &Unfinished{Order: "init", Silo: strings.Join(addrs, ","), Waiting: waiting, Cause: context.Cause(ctx)}
		}
	}
}

// commonCluster returns the cluster that all belong to.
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

// each asks all silos of a list at once.
func (o *Operator) each(ctx context.Context, addrs []string, op link.AdminOp, list []string) (map[string]*link.AdminReply, error) {
	var mu sync.Mutex
	replies := map[string]*link.AdminReply{}
	var asks errgroup.Group
	asks.SetLimit(asksAtOnce)

	for _, addr := range addrs {
		asks.Go(func() error {
			r, err := o.ask(ctx, addr, &link.AdminRequest{Op: op, Addrs: list})
			switch {
			case err != nil:
				return &Refused{"init", addr, ErrUnreachable, fmt.Sprintf("all silos of the list must be up: %v", err)}
			case r.Status == link.AdminList && r.Addr != "" && r.Addr != addr:
				return &Refused{"init", addr, ErrWrongList, fmt.Sprintf("the silo there is known to others as %s (its Config.Advertise): name it so", r.Addr)}
			case r.Status != link.AdminOK:
				return &Refused{"init", addr, causes[r.Status], r.Detail}
			}

			mu.Lock()
			defer mu.Unlock()

			replies[addr] = r
			return nil
		})
	}

	return replies, asks.Wait()
}
