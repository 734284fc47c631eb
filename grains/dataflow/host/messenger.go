package host

import (
	"context"
	"fmt"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
)

// Transport carries messages to other nodes. Its methods may be called from any goroutine, and must not
// call back before they return.
type Transport interface {
	// Request sends a request to a silo. An error that matches wire.ErrNotExecuted means that the request certainly had no
	// effect.
	Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// RequestAt sends a request to the node at an address.
	RequestAt(ctx context.Context, addr string, payload []byte) ([]byte, error)
	// Notify sends a message without waiting. Messages are delivered at most once, and in order for as long as the connection
	// lasts.
	Notify(to view.SiloID, payload []byte) error
	// NotifyAt sends to the silo or client at an address.
	NotifyAt(addr string, payload []byte) error
}

// timing holds the periods and timeouts of this package. Only tests change them.
type timing struct {
	coalesce          time.Duration // how long a busy source collects changes
	tick              time.Duration // interval between checks for due work
	heartbeat         time.Duration // interval between heartbeats, and between the keepalives of subscribers
	inactivityTimeout time.Duration // time without a message after which a subscription resubscribes
	expire            time.Duration // time after which unused subscribers and snapshots are dropped, and idle instances stop
	request           time.Duration // timeout of one request
	backoff           time.Duration // maximum delay after failures
	run               time.Duration // timeout of one run of a process
}

var defaultTiming = timing{
	coalesce:          2 * time.Millisecond,
	tick:              100 * time.Millisecond,
	heartbeat:         500 * time.Millisecond,
	inactivityTimeout: 2 * time.Second,
	expire:            10 * time.Second,
	request:           10 * time.Second,
	backoff:           2 * time.Second,
	run:               time.Minute,
}

// messenger sends the requests and notifications of a silo or client. Messages to the silo itself bypass the network. The methods
// that find the silo of an instance are in placement.go.
type messenger struct {
	views         *view.Holder
	transport     Transport
	self          view.SiloID // "" for a client
	serve         func(ctx context.Context, from string, payload []byte) ([]byte, error)
	local         chan []byte // notifications to this silo itself; they are dropped if the channel is full, as if they were lost
	buildRefusals buildRefusals
}

// localQueueSize is the capacity of the queue of notifications that a silo sends to itself.
const localQueueSize = 4096

// now reads the clock by which inactivity is measured. It stands still while a test skips idle time.
func (p *messenger) now() time.Time { return p.views.Lull.Now() }

// selfAddr returns this silo's address, or "" for a client.
func (p *messenger) selfAddr() string {
	if v := p.views.Current(); v != nil && p.self != "" {
		s, _ := v.Member(p.self)
		return s.Addr
	}
	return ""
}

// isSilo reports whether an address belongs to a member.
func (p *messenger) isSilo(addr string) bool {
	v := p.views.Current()
	if v == nil {
		return false
	}

	_, found := v.At(addr)
	return found
}

// isRemovedSilo reports whether an address belongs to a silo that must get no output of views: see view.Holder.WasRemoved.
func (p *messenger) isRemovedSilo(addr string) bool {
	v := p.views.Current()
	if v == nil {
		return false
	}

	member, found := v.At(addr)
	return found && p.views.WasRemoved(member.ID)
}

// call sends a request to the operator instance at a location. It returns errOtherBuild if the silo's build turns out to lack the
// instance.
func (p *messenger) call(ctx context.Context, dest location, request message) (*message, error) {
	m := dest.address(request)
	var b []byte
	var err error
	if dest.ID == p.self {
		b, err = p.serve(ctx, dest.Addr, m.append(nil))
	} else {
		b, err = p.transport.Request(ctx, dest.ID, m.append(nil))
	}

	if err != nil {
		return nil, err
	}

	answer, err := decodeMessage(b)
	if err != nil {
		return nil, fmt.Errorf("the answer of silo %s: %w", dest.Addr, err)
	}

	return answer, p.buildRefusals.recordAnswer(dest, answer)
}

// notify sends a notification. It ignores errors: the receiver notices a lost message by the gap.
func (p *messenger) notify(addr string, payload []byte) {
	if addr == p.selfAddr() && p.self != "" {
		select {
		case p.local <- payload:
		default:
		}
		return
	}

	if !p.isRemovedSilo(addr) {
		_ = p.transport.NotifyAt(addr, payload)
	}
}
