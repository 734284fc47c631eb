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
	// Request asks a silo. An error that is wire.ErrNotExecuted says that the request surely had no
	// effect.
	Request(ctx context.Context, to view.SiloID, payload []byte) ([]byte, error)
	// RequestAt asks the node at an address.
	RequestAt(ctx context.Context, addr string, payload []byte) ([]byte, error)
	// Notify sends without waiting: at most once, in order while the connection lives.
	Notify(to view.SiloID, payload []byte) error
	// NotifyAt sends to the silo or client at an address.
	NotifyAt(addr string, payload []byte) error
}

// timing has the periods and timeouts of this package. Only tests change them.
type timing struct {
	coalesce time.Duration // a busy ingress collects changes for so long
	tick     time.Duration // between looks at what is due
	beat     time.Duration // between heartbeats, and signs of life of subscribers
	silence  time.Duration // a link subscribes again after so long without a message
	expire   time.Duration // subscribers and snapshots are forgotten, and idle instances end
	request  time.Duration // bounds one request
	backoff  time.Duration // the longest pause after failures
	run      time.Duration // bounds one run of a process
}

var defaultTiming = timing{
	coalesce: 2 * time.Millisecond,
	tick:     100 * time.Millisecond,
	beat:     500 * time.Millisecond,
	silence:  2 * time.Second,
	expire:   10 * time.Second,
	request:  10 * time.Second,
	backoff:  2 * time.Second,
	run:      time.Minute,
}

// peers sends the requests and notifications of a silo or client. Those for the silo itself bypass the network. placement.go
// has how it finds the silo of an instance.
type peers struct {
	views         *view.Holder
	transport     Transport
	self          view.SiloID // "" for a client
	serve         func(ctx context.Context, from string, payload []byte) ([]byte, error)
	local         chan []byte // notifications to this silo itself; if it is full they are dropped, like lost ones
	buildRefusals buildRefusals
}

// localQueue is how many notifications to the node itself wait.
const localQueue = 4096

// now is the time by which silence is measured.
func (p *peers) now() time.Time { return p.views.Lull.Now() }

// selfAddr returns this silo's address, or "" for a client.
func (p *peers) selfAddr() string {
	if v := p.views.Current(); v != nil && p.self != "" {
		s, _ := v.Member(p.self)
		return s.Addr
	}
	return ""
}

// isSilo says whether an address is that of a member.
func (p *peers) isSilo(addr string) bool {
	v := p.views.Current()
	if v == nil {
		return false
	}

	_, is := v.At(addr)
	return is
}

// ask makes a request of the instance at a location. The error is errElsewhere if the silo turns out not to run it.
func (p *peers) ask(ctx context.Context, to location, request message) (*message, error) {
	m := to.address(request)
	var b []byte
	var err error
	if to.ID == p.self {
		b, err = p.serve(ctx, to.Addr, m.append(nil))
	} else {
		b, err = p.transport.Request(ctx, to.ID, m.append(nil))
	}

	if err != nil {
		return nil, err
	}

	answer, err := decodeMessage(b)
	if err != nil {
		return nil, fmt.Errorf("the answer of silo %s: %w", to.Addr, err)
	}

	return answer, p.buildRefusals.learn(to, answer)
}

// notify sends a notification. It ignores errors: the receiver notices a lost message by the gap.
func (p *peers) notify(addr string, payload []byte) {
	if addr == p.selfAddr() && p.self != "" {
		select {
		case p.local <- payload:
		default:
		}
		return
	}

	_ = p.transport.NotifyAt(addr, payload)
}
