package link

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/actor"
)

// How the Router sends a try of background work (a reminder, a durable call or an event) to another silo. A try may run for
// hours, so no short deadline would reveal a lost reply. routedCall.follow asks the silo now and then whether it still
// serves the try. tries keeps such calls from filling the connection.

// ServiceTries answers the 8 bytes of a CallRequest.Try with one byte while the silo serves that request, and else with none.
const ServiceTries = actor.OnControl | 52

const (
	// askEvery is how often a silo is asked whether it still serves a try. Its request or its reply may have been lost.
	askEvery = 15 * time.Second
	// mostUnanswered is after how many unanswered questions in a row a try counts as lost. Two answers that the silo does
	// not serve the try have the same effect. One is not enough, because the try's reply may be on its way.
	mostUnanswered = 240
	// tryBytes bounds the requests of the tries under way to one silo. It is half of actor.Config.PeerQueueBytes.
	tryBytes = 32 << 20
	// peerCalls is the default of actor.Config.PeerServing.
	peerCalls = 8192
)

var (
	errTryLost   = errors.New("the request or its reply was lost")
	errManyTries = errors.New("background work has its share of the connection, and goes on when earlier calls return")
)

// tries counts the background work that is under way to each silo. A try may keep its room in the connection for hours, and
// plain calls need the rest.
type tries struct {
	mu   sync.Mutex
	used map[tryOf]amount
}

// tryOf names the tries of one method at a silo; with the address alone, those of all methods.
type tryOf struct {
	addr, kind string
	method     uint32
}

type amount struct{ calls, bytes int }

// enter counts a try of size bytes, or returns false if there is no room. room is how many tries one silo may have. A method
// that already has as many calls or bytes as are still free gets no more, so that other methods find room.
func (t *tries) enter(of tryOf, size, room int) bool {
	t.mu.Lock()
	defer t.mu.Unlock()

	has, all := t.used[of], t.used[tryOf{addr: of.addr}]
	if has.calls >= room-all.calls || has.bytes >= tryBytes-all.bytes {
		return false
	}

	t.add(of, 1, size)
	return true
}

func (t *tries) leave(of tryOf, size int) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.add(of, -1, -size)
}

// add counts for a method and for its silo. t.mu is held.
func (t *tries) add(of tryOf, calls, bytes int) {
	if t.used == nil {
		t.used = map[tryOf]amount{}
	}

	for _, key := range [...]tryOf{of, {addr: of.addr}} {
		if was := t.used[key]; was.calls+calls == 0 {
			delete(t.used, key)
		} else {
			t.used[key] = amount{was.calls + calls, was.bytes + bytes}
		}
	}
}

// follow sends a try of background work, and waits for as long as the silo serves it.
func (j *routedCall) follow(ctx context.Context, addr string) ([]byte, error) {
	of := tryOf{addr, j.to.Kind(), j.inv.Method().Info().Number}
	if !j.tries.enter(of, len(j.payload), max(cmp.Or(j.PeerCalls, peerCalls)/2, 1)) {
		return nil, errManyTries
	}
	defer j.tries.leave(of, len(j.payload))

	ctx, lose := context.WithCancelCause(ctx)
	defer lose(nil)

	peer := actor.Peer{Addr: addr, Silo: true}

	// The questions begin after askEvery, so a short try costs none. They end with ctx.
	defer time.AfterFunc(askEvery, func() {
		for unanswered := 0; ctx.Err() == nil; {
			asking, cancel := context.WithTimeout(ctx, askEvery)
			switch b, err := j.Peers.Node.RequestPeer(asking, peer, ServiceTries, binary.BigEndian.AppendUint64(nil, j.c.try)); {
			case err != nil:
				unanswered++
			case len(b) == 0:
				unanswered += mostUnanswered / 2
			default:
				unanswered = 0
			}

			if unanswered >= mostUnanswered {
				lose(errTryLost)
			}

			<-asking.Done()
			cancel()
		}
	}).Stop()

	b, err := j.Peers.Node.RequestPeer(ctx, peer, j.Peers.Service, j.payload)
	if err != nil && context.Cause(ctx) == errTryLost {
		err = fmt.Errorf("%w: %w", errTryLost, actor.ErrUnknown)
	}

	return b, err
}
