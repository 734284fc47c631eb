package link

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/actor"
	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// The numbers of most services, and Peers, which addresses silos by their ids. Silos register the handlers with their
// actor.Node, and clients register a few. Other files declare further services beside their messages.

// The services of a silo, each on its channel: a traffic class of package actor, such as actor.OnControl. "The log" is the
// membership log. The numbers are part of the protocol. Small messages that many others wait for, or that decide the membership,
// use the Control channel. Large messages that only background work waits for use Bulk.
const (
	ServiceFounding  = actor.OnControl | 1        // a store's description of itself, for bootstrapping
	ServiceView      = actor.OnControl | 2        // the newest view; see ViewIfLeased
	ServiceProbe     = actor.OnControl | 3        // probes of the failure detectors
	ServicePropose   = actor.OnCalls | 4          // requests to the leader of a ledger
	ServiceCalls     = actor.OnCalls | 5          // calls of grains
	ServiceBlocks    = actor.OnControl | 6        // notices about attempts of transactions
	ServiceStatus    = actor.OnControl | 7        // the outcome of an attempt
	ServiceVariables = actor.OnCalls | 8          // operations and reads of variables
	ServiceReplicas  = actor.OnDissemination | 9  // deltas between replicas, and their acknowledgements
	ServiceRepairs   = actor.OnBulk | 10          // comparisons of replicas, and states
	ServiceDataflow  = actor.OnDissemination | 11 // changes, from operators to operators and readers
	ServiceSnapshots = actor.OnBulk | 12          // subscriptions to operators, and the pages of their states
	ServiceReport    = actor.OnControl | 13       // a silo's status, for administrators
	ServiceHandover  = actor.OnBulk | 14          // the in-memory state of grains that move
	ServiceAsk       = actor.OnControl | 15       // a silo's requests to the leader of the log
	ServiceVote      = actor.OnControl | 16       // votes on which silos are dead, for that leader
	ServiceAdmit     = actor.OnControl | 17       // a store that wants to become a member of the log
	ServiceAdmin     = actor.OnControl | 18       // the commands of administrators
	ServiceRun       = actor.OnControl | 19       // the progress of a silo's incarnation
	ServiceBackup    = actor.OnBulk | 20          // the steps of a backup, and what it pulls
	ServiceObservers = actor.OnCalls | 21         // calls of observers, to the node that hosts them
	ServiceLoad      = actor.OnCalls | 22         // how many activations a silo has
	ServiceSignals   = actor.OnCalls | 23         // signalling between edge nodes, to connect by WebRTC
	ServiceRecall    = actor.OnControl | 26       // tells a silo to open its replica of one of several ledgers
	ServicePlans     = actor.OnCalls | 28         // positions in the queues of grains, for a transaction with a plan
	ServiceChanges   = actor.OnCalls | 35         // the changes of variables that were too large to go with a call
	ServicePast      = actor.OnControl | 37       // whether the cluster still has all that a client has seen
	ServiceUptime    = actor.OnControl | 38       // for how long at least one silo of the cluster has been up without a gap
	ServiceSeen      = actor.OnControl | 39       // on which states of the ledger and of other stores a silo's variables depend
	ServiceRest      = actor.OnControl | 41       // tells a silo to quiesce slots that are about to move for load balancing
	ServicePrincipal = actor.OnControl | 42       // the principal that a silo knows the asking client as
	ServiceEcho      = actor.OnCalls | 63         // has no handler: its refusal shows that a node is running
)

// ServiceControlEcho is ServiceEcho on the channel Control. It must never get a handler.
const ServiceControlEcho = actor.OnControl | 63

// ViewIfLeased may follow the number of the client's membership in a request of ServiceView. It means that only a silo with a
// lease may answer, because a silo that is cut off may not know of a newer membership. Silos of release 0.1 ignore it.
const ViewIfLeased byte = 1

// ViewWait may follow ViewIfLeased. It asks a silo that has no newer membership to wait up to ViewWaitTime for one. Silos of
// release 0.5 and earlier ignore it, and answer at once.
const ViewWait byte = 2

// ViewWaitTime is how long a silo holds a request with ViewWait. It is well below the second that a client waits for the answer.
const ViewWaitTime = 500 * time.Millisecond

// Peers sends messages to silos by their ids, at the addresses that the membership has. A request goes only to a node that
// has proved to be a silo. Nothing is sent if the silo at the address has a different id.
type Peers struct {
	Node    *actor.Node
	Views   *view.Holder
	Service actor.Service
}

// With returns a copy of p for another service.
func (p Peers) With(s actor.Service) Peers {
	p.Service = s
	return p
}

// Request sends a request to a silo; errors are those of package actor.
func (p Peers) Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error) {
	s, err := p.silo(to)
	if err != nil {
		return nil, err
	}
	return p.Node.RequestPeer(ctx, actor.Peer{Addr: s.Addr, Silo: true, Store: string(s.ID)}, p.Service, payload)
}

// Notify sends a notification to a silo, at most once.
func (p Peers) Notify(to view.SiloID, payload []byte) error {
	s, err := p.silo(to)
	if err != nil {
		return err
	}
	return p.Node.NotifyPeer(actor.Peer{Addr: s.Addr, Store: string(s.ID)}, p.Service, payload)
}

func (p Peers) silo(to view.SiloID) (view.Member, error) {
	v := p.Views.Current()
	if v == nil {
		return view.Member{}, fmt.Errorf("silo %s: this node does not know the membership yet: %w", to, actor.ErrNotExecuted)
	}

	s, ok := v.Member(to)
	if !ok {
		return view.Member{}, fmt.Errorf("silo %s is not in the membership: %w", to, actor.ErrNotExecuted)
	}

	return s, nil
}

// Overhead is how many bytes a message may have beyond Config.MaxMessage, which limits the arguments or the change that it
// carries.
const Overhead = 64 << 10

// Fate classifies the error of a request. It returns the cause that callers of grains look for: wire.ErrNotExecuted,
// wire.ErrTooLarge or, for any request that may have run, wire.ErrUnknown. It is nil for an error that the other side answered
// with.
func Fate(err error) error {
	var large *actor.TooLarge
	var remote *actor.RemoteFailure
	switch {
	case errors.As(err, &large):
		return wire.ErrTooLarge
	case errors.Is(err, actor.ErrNotExecuted):
		return wire.ErrNotExecuted
	case errors.As(err, &remote):
		return nil
	}

	return wire.ErrUnknown
}

// Told returns the result of a request, with any error wrapped in its classification ([Fate]). It is for callers that do not
// import package actor.
func Told(b []byte, err error) ([]byte, error) {
	if err == nil {
		return b, nil
	}
	if cause := Fate(err); cause != nil {
		return nil, fmt.Errorf("%w: %w", cause, err)
	}

	return nil, err
}

// AskStatus asks the coordinator at addr for the status of an attempt. An error does not prove that the coordinator is gone,
// because the connection may have been lost.
func AskStatus(ctx context.Context, node *actor.Node, addr string, a commit.Attempt) (Notice, error) {
	b, err := Told(node.Request(ctx, addr, ServiceStatus, Notice{Kind: NoticeRunning, Attempt: a}.Append(nil)))
	if err != nil {
		return Notice{}, err
	}
	return DecodeNotice(b)
}
