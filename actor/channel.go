package actor

import "fmt"

// Service identifies the part of a node that a message is for. Its two highest bits select the [Channel] over which the message
// travels: declare a service as OnBulk | 7, for example. Without those bits it uses Calls. Service numbers are part of the
// protocol.
type Service uint16

// Channel is a class of traffic. Between two nodes, each channel has its own connection in each direction, so that messages
// queued on one channel do not delay another. The guarantees of package actor hold for each channel separately: ordering, the
// outcome of requests when a connection is lost, and the limits on queues and on requests being served.
type Channel uint8

// The channels.
const (
	Calls         Channel = iota // requests whose callers wait for a reply
	Control                      // membership, leadership and outcomes of transactions: small and urgent
	Dissemination                // changes, between replicas and between dataflow operators
	Bulk                         // states, snapshots, digests: up to Config.BulkLimit each, at Config.BulkRate
	channels
)

// The bits of a Service that put it on a channel.
const (
	OnCalls         = Service(Calls) << channelShift
	OnControl       = Service(Control) << channelShift
	OnDissemination = Service(Dissemination) << channelShift
	OnBulk          = Service(Bulk) << channelShift
)

const channelShift = 14

// Channel returns the channel on which the service's messages travel.
func (s Service) Channel() Channel { return Channel(s >> channelShift) }

// String returns the service's number, and its channel unless that is Calls.
func (s Service) String() string {
	if s.Channel() == Calls {
		return fmt.Sprint(uint16(s))
	}
	return fmt.Sprintf("%d (%v)", uint16(s)&(1<<channelShift-1), s.Channel())
}

// String returns the channel's name.
func (c Channel) String() string {
	if c < channels {
		return [...]string{"calls", "control", "dissemination", "bulk"}[c]
	}
	return fmt.Sprintf("channel %d", uint8(c))
}
