package host

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// This file is the replica's side of the interests of other silos, which are subscriptions to single variables on behalf of devices
// (interest.go). A silo opens a subscription with its first opSubscription, adds a variable with opMissingChanges or a prefix with
// opPrefix, and then polls with opSubscription. The committer passes each novelty (the part of a delta that was new to the state) to
// subscriber.notify, which queues it. If a novelty is too large or the queue is full, the interest in that variable ends, and the
// silo is informed. A subscriber that stops polling expires.
//
// In these requests, request.version is the subscriber's id, and request.from is the serial of an interest. A later interest has
// a higher serial. The body of a poll lists the interests that the silo has ended. Such a notice may arrive after a new interest
// in the same variable, so it ends only an interest whose serial is not higher.

const (
	// subscriberTTL is how long a subscriber is kept without polling.
	subscriberTTL = 3 * longPollTimeout
	// maxNotificationBytes limits the novelties that are queued for one subscriber. A novelty that does not fit ends the interest
	// in its variable.
	maxNotificationBytes = 8 << 20
	// chunkBytes is the size of the deltas into which a large state is split for a device.
	chunkBytes = 256 << 10
)

// subscribers serves the silos that forward changes of variables to their devices. Each of those silos has one subscriber here,
// which buffers the novelties that the silo is interested in until it polls for them. The other side is Interests, in
// interest.go.
type subscribers struct {
	cfg      *Config
	lifetime *lifetime
	table    *table
	progress *progress
	position *position
	watchers *watchers
	placer   *placer
	lister   *lister

	fetchCommitted func(context.Context, target) error // Host.fetchCommitted

	mu  sync.Mutex
	all map[uint64]*subscriber
}

type subscriber struct {
	expiry *time.Timer
	wake   signal // raised when a notification is queued

	mu            sync.Mutex
	serials       map[wire.ID]uint64 // the serials of its interests
	notifications []changeNotice
	bytes         int

	prefixes Prefixes[uint64] // the serials of its interests in prefixes
}

// changeNotice is one notification of a subscription. It carries a novelty or, if it has none, reports that an interest has ended.
//
//pb:options decode=decodeChangeNotice
type changeNotice struct {
	id      wire.ID `pb:"1=Kind 2=Key"`
	novelty []byte  `pb:"3"`
	serial  uint64  `pb:"4"`
	// ofPrefix means that the variable id has changed under a prefix or, if id is zero, that the interests in all prefixes have
	// ended.
	ofPrefix bool `pb:"5"`
	// prefixSerial replaces serial for a prefix, because earlier releases would mistake serial for that of a variable.
	prefixSerial uint64 `pb:"6"`
}

func (n changeNotice) size() int { return len(n.id.Kind()) + len(n.id.Key()) + len(n.novelty) + 32 }

//pb:message ChangeNoticeList - 1=changeNotice,type=[]ChangeNotice
func (n changeNotice) append(b []byte) []byte {
	return wire.AppendElement(b, 1, n, func(b []byte, n changeNotice) []byte { return putChangeNotice(b, &n) })
}

func eachNotification(b []byte, each func(changeNotice)) error {
	return wire.EachField(b, func(f wire.Field) error {
		n, err := wire.DecodeMessage(f, decodeChangeNotice)
		if err == nil {
			each(n)
		}
		return err
	})
}

// subscribe creates a subscriber.
func (subs *subscribers) subscribe(id uint64) {
	s := &subscriber{wake: newSignal(), serials: map[wire.ID]uint64{}}
	unwatch := subs.watchers.add(func(wire.ID) bool { return true }, func(id wire.ID, novelty []byte) {
		s.notify(changeNotice{id: id, novelty: novelty}, subs.cfg.Limit-messageOverhead)
	})

	subs.mu.Lock()
	defer subs.mu.Unlock()

	s.expiry = time.AfterFunc(subscriberTTL, func() {
		subs.mu.Lock()
		delete(subs.all, id)
		subs.mu.Unlock()
		unwatch()
	})

	if subs.all == nil {
		subs.all = map[uint64]*subscriber{}
	}

	subs.all[id] = s
}

func (subs *subscribers) get(id uint64) (*subscriber, error) {
	subs.mu.Lock()
	defer subs.mu.Unlock()

	if s := subs.all[id]; s != nil {
		return s, nil
	}

	return nil, fmt.Errorf("silo %s has ended the subscription: %w", subs.cfg.Self, wire.ErrNotExecuted)
}

// checkLiveMember returns an error unless the silo is a live member, and so may receive changes for its devices. A silo
// that was removed, and has not noticed yet, may have missed a revocation. It would also forward only part of a group (a device's
// changes that take effect atomically), because only live members learn in time which families a group changes.
func (c *Config) checkLiveMember(silo view.SiloID) error {
	if v := c.Views.Current(); v != nil {
		if m, known := v.Member(silo); known && m.Alive() {
			return nil
		}
	}

	return fmt.Errorf("silo %s is not a live member, and has to join again: %w", silo, wire.ErrNotExecuted)
}

// notify queues a change if the subscriber has an interest in its variable, or in a prefix of it. limit bounds one novelty.
func (s *subscriber) notify(n changeNotice, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()

	if n.novelty != nil && s.prefixes.covers(n.id) {
		notice := changeNotice{id: n.id, ofPrefix: true}

		// The queue is full. End the interests in all prefixes, and report that with a notification without an id.
		if s.bytes > maxNotificationBytes {
			notice.id = wire.ID{}
			s.prefixes = Prefixes[uint64]{}
		}

		s.add(notice)
	}

	if s.serials[n.id] == 0 {
		return
	}

	// The variable is deleted, or its novelty does not fit. End the interest, and report that with a notification without a
	// novelty.
	if n.novelty == nil || len(n.novelty) > limit || s.bytes+n.size() > maxNotificationBytes {
		n.novelty = nil
		delete(s.serials, n.id)
	}

	s.add(n)
}

// add queues a notification. The caller holds mu.
func (s *subscriber) add(n changeNotice) {
	s.notifications, s.bytes = append(s.notifications, n), s.bytes+n.size()
	s.wake.raise()
}

// take removes and encodes the oldest notifications, up to limit bytes. It takes at least one if there is any.
func (s *subscriber) take(limit int) (b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	for len(s.notifications) > 0 && (b == nil || len(b)+s.notifications[0].size() <= limit) {
		b = s.notifications[0].append(b)
		s.bytes = s.bytes - s.notifications[0].size()
		s.notifications[0], s.notifications = changeNotice{}, s.notifications[1:]
	}

	return b
}

// serveSubscription answers opSubscription. The first request creates the subscriber, and later requests wait for its
// notifications.
func (subs *subscribers) serveSubscription(ctx context.Context, r request) (reply, error) {
	// A closed replica refuses to wait, so it must not accept subscribers either. Otherwise devices would fetch from it in a busy
	// loop.
	if subs.lifetime.hasEnded() {
		return reply{}, errClosed
	}

	if !r.resumed {
		subs.subscribe(r.version)
		return reply{}, nil
	}

	s, err := subs.get(r.version)
	if err != nil {
		return reply{}, err
	}

	s.expiry.Reset(subscriberTTL)
	err = eachNotification(r.body, func(n changeNotice) {
		s.mu.Lock()
		defer s.mu.Unlock()

		if s.prefixes.Get(n.id) <= n.prefixSerial {
			s.prefixes.Delete(n.id)
		}
		if s.serials[n.id] <= n.serial {
			delete(s.serials, n.id)
		}
	})

	for timeout := time.After(longPollTimeout); err == nil; {
		if b := s.take(subs.cfg.Limit - messageOverhead); b != nil {
			// withProgress adds this store's Progress, with which a device can later find out whether the store has lost these
			// changes.
			return subs.progress.withProgress(ctx, reply{body: b})
		}

		select {
		case <-s.wake:
		case <-timeout:
			return reply{}, nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-subs.lifetime.ended:
			err = errClosed
		}
	}

	return reply{}, err
}

// serveMissingChanges answers opMissingChanges. The interest begins before the state is read, so nothing is missed in between.
// reply.more stands for ErrLarge, or for errLagging if reply.at holds the position that the replica has not reached.
func (subs *subscribers) serveMissingChanges(ctx context.Context, k *wire.VariableKind, r request) (answer reply, err error) {
	s, err := subs.get(r.version)
	if err != nil {
		return reply{}, err
	}

	id := wire.NewID(r.kind, r.key)
	s.mu.Lock()
	s.serials[id] = max(s.serials[id], r.from)
	s.mu.Unlock()

	c := Comparison{Variable: id, Hash: r.hash, Digest: r.body, After: r.applied, Large: r.pages}
	if r.summarise {
		c.Summary = &answer.summary
	}

	chunks, err := subs.missingChanges(ctx, k, c, r.validated)
	switch err {
	case ErrLarge:
		return reply{more: true}, nil
	case errLagging:
		return reply{more: true, at: r.applied}, nil
	}

	for _, p := range chunks {
		answer.items = answer.items.with(item{delta: p})
	}

	if len(answer.items) > subs.cfg.Limit-messageOverhead && !r.pages {
		return reply{more: true}, nil
	}
	if _, tooLarge := boundedReply(id, answer.items, subs.cfg.RepairLimit); tooLarge != nil {
		return reply{}, tooLarge
	}
	if err != nil {
		return reply{}, err
	}

	return subs.progress.withProgress(ctx, answer)
}

// missingChanges returns, in chunks, the changes of the local replica that the compared state lacks. If validated is set, it fails
// unless the replica has every commit up to c.After.
func (subs *subscribers) missingChanges(ctx context.Context, k *wire.VariableKind, c Comparison, validated bool) (chunks [][]byte, err error) {
	id := c.Variable
	t := target{subs.placer.placementFor(k, id), k, id}
	if err := subs.placer.checkServes(t); err != nil {
		return nil, err
	}
	if !subs.position.await(ctx, c.After) {
		return nil, errLagging
	}

	if validated {
		if err := subs.fetchCommitted(ctx, t); err != nil {
			return nil, err
		}
	}

	if err := subs.table.checkNotDeleted(id); err != nil {
		return nil, err
	}

	// A Summary is computed only for types whose equal hashes may hide different bytes: see audit.go.
	if !wire.NeedsChecksum(k.Lattice) {
		c.Summary = nil
	}

	if c.Summary == nil && subs.table.hash(id) == c.Hash {
		return nil, subs.table.err()
	}

	v := subs.table.peek(id)
	if v == nil {
		return nil, subs.table.err()
	}
	if v.large.Load() && !c.Large {
		return nil, ErrLarge
	}

	all := slices.Values(chunks) // empty so far
	v.lock()
	o := v.peek()
	if c.Summary != nil {
		*c.Summary = summaryOf(o)
	}
	if c.Summary == nil || c.Summary.Hash != c.Hash {
		// Pieces computes the changes that the digest lacks, in chunks.
		all, err = o.Pieces(c.Digest, chunkBytes)
	}
	v.mu.Unlock()

	if err != nil {
		return nil, fmt.Errorf("variable %v: the digest: %w", id, &wire.DecodeFailure{Err: err})
	}

	for p := range all {
		chunks = append(chunks, p)
	}

	return chunks, nil
}
