package host

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/martinelli-go/martinelli/cluster/view"
	"github.com/martinelli-go/martinelli/grains/wire"
)

// A Client sends reads and writes to the replicas of a variable. Nodes without a host use one, and each Host has its own
// (remote) for variables that it does not serve. The core is atReplica, which tries the replicas in order. It never sends a
// write to a second replica if the first may have made it. The parameter self is the asking silo, which is skipped, or "" in
// a client. pagedread.go has the reads, and serve.go the other end.

// Client writes and reads variables at the silos' hosts, for processes that keep none themselves. Its
// methods may be called from any goroutine; they promise and return what those of Host do.
type Client struct {
	views    *view.Holder
	kinds    map[string]wire.Kind
	requests Transport
	limit    int
	recent   recentCommits
	stranger bool   // see ForSessions
	zone     string // see InZone
	ownZone  bool   // Config.OwnZoneFirst, in the client of a host
}

// NewClient returns a client. limit is the most bytes of one message, 0 stands for 4 MiB.
func NewClient(views *view.Holder, kinds map[string]wire.Kind, requests Transport, limit int) *Client {
	return &Client{views: views, kinds: kinds, requests: requests, limit: limitOf(limit)}
}

// InZone has the client ask the replicas in a zone first, and returns it. Call it before the client is used.
func (c *Client) InZone(zone string) *Client {
	c.zone = zone
	return c
}

// firstZone is the zone whose replicas are asked first, or "". Self is the silo that asks, or "".
func (c *Client) firstZone(v *view.Table, self view.SiloID) string {
	if c.ownZone {
		return v.ZoneOf(self)
	}
	return c.zone
}

// Mutate applies an operation at the first replica that is up and takes it. See Host.Mutate.
func (c *Client) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	return c.observeForWrite(ctx, id, op, "", 0, func(f freshness) error {
		return retryWhileNew(ctx, func() error { return c.mutate(ctx, id, op, "", f) })
	})
}

// Prepare adds to an operation what it observes at a replica. See Host.Prepare.
func (c *Client) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, at uint64, err error) {
	err = retryWhileNew(ctx, func() (err error) {
		prepared, at, err = c.prepare(ctx, id, op, "", after, freshness{})
		return err
	})
	return prepared, at, err
}

// Read calls use with a copy of the object at a replica.
func (c *Client) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := c.ReadAt(ctx, id, 0, use)
	return err
}

// ReadAt is Read for an atomic block. See Host.ReadAt.
func (c *Client) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (at uint64, err error) {
	err = c.observe(ctx, id, "", 0, func(f freshness) error {
		return retryWhileNew(ctx, func() (err error) {
			at, err = c.read(ctx, id, after, f, use, "")
			return err
		})
	})
	return at, err
}

// ReadAtLeast is ReadAt at a replica that has reached the position. See Host.ReadAtLeast.
func (c *Client) ReadAtLeast(ctx context.Context, id wire.ID, position uint64, use func(wire.Object)) (at uint64, err error) {
	err = c.require(ctx, id, "", position, func(f freshness) error {
		return retryWhileNew(ctx, func() (err error) {
			at, err = c.read(ctx, id, position, f, use, "")
			return err
		})
	})

	return at, err
}

// Keys returns the keys of a family that hold something, sorted. See Host.Keys.
func (c *Client) Keys(ctx context.Context, family string) ([]string, error) {
	return c.keys(ctx, family, "", 0, nil)
}

// RemoteHashes returns what Host.Hashes of a silo does.
func (c *Client) RemoteHashes(ctx context.Context, silo view.SiloID, kind string) (map[string]uint64, error) {
	if _, err := kindOf(c.kinds, kind); err != nil {
		return nil, err
	}
	hashes := map[string]uint64{}
	err := c.pages(ctx, silo, request{op: opHashes, kind: kind}, func(i item) { hashes[i.key] = i.hash })
	if err != nil {
		return nil, fmt.Errorf("hashes of %s: %w", kind, err)
	}
	return hashes, nil
}

func (c *Client) mutate(ctx context.Context, id wire.ID, op []byte, self view.SiloID, f freshness) error {
	d, err := demandsOf(wire.ConsistencyOf(ctx), id)
	if err != nil {
		return err
	}
	// false: a write must not go to a second replica if the first may have made it.
	answer, err := c.atReplica(ctx, request{op: opMutate, kind: id.Kind(), key: id.Key(), body: op, demands: d.with(f)}, self, false)
	// served notes the stamps in the session. answer.at is set for a global variable, which the ledger has written.
	if d.served(id, answer.stamps); answer.at > 0 {
		c.recent.note(id, answer.at)
	}
	return err
}

func (c *Client) prepare(ctx context.Context, id wire.ID, op []byte, self view.SiloID, after uint64, f freshness) ([]byte, uint64, error) {
	r, err := c.atReplica(ctx, request{op: opPrepare, kind: id.Kind(), key: id.Key(), body: op, applied: max(after, c.recent.of(id)), demands: demands{}.with(f)}, self, true)
	return r.body, r.at, err
}

// atReplica sends a request about a variable to the first replica that is up and serves it. It tries the next one if a
// replica surely has not served the request. If harmless says that the request may be served twice, it does so also when no
// answer comes. self is the silo that asks, or "". Replicas in firstZone come first. A request that is pinned to a silo goes
// only there.
func (c *Client) atReplica(ctx context.Context, r request, self view.SiloID, harmless bool) (reply, error) {
	id := wire.NewID(r.kind, r.key)
	k, err := kindOf(c.kinds, r.kind)
	if err == nil {
		err = CheckID(id)
	}
	if err != nil {
		return reply{}, err
	}
	v := c.views.Current()
	if v == nil {
		return reply{}, &wire.CallError{To: id, Cause: wire.ErrNotExecuted, Detail: "this node does not know the membership yet"}
	}
	r.stranger = c.stranger && (r.op == opMutate || r.op == opPrepare || r.op == opTail)
	payload := r.append(nil)
	if len(payload) > c.limit {
		return reply{}, &wire.CallError{To: id, Cause: wire.ErrTooLarge, Detail: fmt.Sprintf("an operation of %d bytes, a message takes %d", len(r.body), c.limit)}
	}
	var tried []string
	var last error
	var notCounted *NotCounted // a replica refused because it is new
	behind := false            // or because it lacks what the session has seen
	silos := nearestFirst(v, k, id, c.firstZone(v, self))
	if only := r.pinned(); only != "" {
		silos = slices.DeleteFunc(slices.Clone(v.Members), func(m view.Member) bool { return m.ID != only })
	}
	for _, s := range silos {
		if !s.Alive() || s.ID == self {
			tried = append(tried, s.Addr+" is "+state(s))
			continue
		}
		answer, err := c.ask(ctx, s.ID, r.payloadFor(s.ID, payload))
		if err == nil && r.op == opRead && answer.at < r.required { // an earlier release serves what it has
			err = errStaleReplica
		}
		errors.As(err, &notCounted)
		behind = behind || errors.Is(err, wire.ErrBehind)
		switch {
		// The three empty cases go on to the next replica. So does a harmless request without an answer, which matches no
		// case. reached pins later tries to this silo, if the request has a pin.
		case err == nil:
			r.reached(s.ID)
			return answer, nil
		case errors.Is(err, wire.ErrSessionLost): // the others say the same
			return reply{}, err
		case errors.Is(err, errStaleReplica): // the caller chooses the next replica
			return reply{}, fmt.Errorf("variable %v at silo %s: %w", id, s.Addr, err)
		case notExecuted(err), answered(err) && errors.Is(err, wire.ErrNoSuchKind):
		case answered(err) && r.pages && errors.Is(err, wire.ErrTooLarge): // an older build sends no pages, others do
		case answered(err) && (r.demands.any() || r.op == opTail) && errors.Is(err, wire.ErrUnsupported): // an older build
		case answered(err), errors.Is(err, wire.ErrTooLarge):
			r.reached(s.ID)
			return reply{}, fmt.Errorf("variable %v at silo %s: %w", id, s.Addr, err)
		case ctx.Err() != nil, !harmless:
			r.reached(s.ID)
			return reply{}, fmt.Errorf("variable %v at silo %s: %w: %w", id, s.Addr, wire.ErrUnknown, err)
		}
		tried = append(tried, fmt.Sprintf("%s: %v", s.Addr, err))
		last = err
		if ctx.Err() != nil {
			break
		}
	}
	if answered(last) && (errors.Is(last, wire.ErrNoSuchKind) || errors.Is(last, wire.ErrTooLarge)) {
		return reply{}, fmt.Errorf("variable %v: %w", id, last)
	}
	err = &wire.CallError{To: id, Cause: wire.ErrNotExecuted, Detail: fmt.Sprintf("no replica served it (%s)", strings.Join(tried, "; "))}
	if behind {
		err = fmt.Errorf("variable %v: %w: %w", id, wire.ErrNotExecuted, wire.ErrBehind)
	}
	if notCounted != nil {
		err = fmt.Errorf("%w: %w", err, notCounted)
	}
	if r.pinned() == "" && !slices.ContainsFunc(silos, func(m view.Member) bool { return m.Alive() }) && deadVotersWillBeReplaced(v) {
		err = fmt.Errorf("%w: %w", err, errReplicasChange)
	}
	if ctx.Err() != nil {
		err = fmt.Errorf("%w: %w", err, ctx.Err())
	}
	return reply{}, err
}

// payloadFor returns the encoding of r for one replica. That is usual, unless the replica must catch up for a process.
func (r request) payloadFor(silo view.SiloID, usual []byte) []byte {
	d := r.demands.at(silo)
	if d.catchUp == r.catchUp {
		return usual
	}

	r.demands = d

	return r.append(nil)
}

// state says why atReplica has skipped a replica.
func state(s view.Member) string {
	if s.Alive() {
		return "this silo"
	}
	return "down"
}

// ask sends one request. Its error is an *errorReply if the other side answered with one.
func (c *Client) ask(ctx context.Context, silo view.SiloID, payload []byte) (reply, error) {
	b, err := c.requests.Request(ctx, silo, payload)
	if err != nil {
		return reply{}, err
	}
	return decodeReply(b)
}

// pages sends a request for a list, page by page, and calls each with every item.
func (c *Client) pages(ctx context.Context, silo view.SiloID, r request, each func(item)) error {
	for {
		var last string
		page, err := c.ask(ctx, silo, r.append(nil))
		if err == nil {
			err = page.items.each(func(i item) { last = i.key; each(i) })
		}
		if err != nil {
			return fmt.Errorf("silo %s: %w", silo, err)
		}
		if !page.more {
			return nil
		}
		if len(page.items) == 0 || r.resumed && last <= r.key {
			return fmt.Errorf("silo %s: %w", silo, &wire.DecodeFailure{Err: errors.New("a page that does not advance")})
		}
		r.key, r.resumed = last, true
		r.applied = 0 // the first page has waited
	}
}

// keys asks all silos that are up for their keys of a family; here, if it is not nil, answers for self. Each waits a moment
// for this node's latest commit. A silo that lacks the position cause counts as silent.
func (c *Client) keys(ctx context.Context, family string, self view.SiloID, cause uint64, here func(request) ([]string, error)) ([]string, error) {
	k, err := kindOf(c.kinds, family)
	if err != nil {
		return nil, err
	}
	v := c.views.Current()
	if v == nil {
		return nil, fmt.Errorf("keys of %s: this node does not know the membership yet: %w", family, wire.ErrNotExecuted)
	}
	var (
		asking sync.WaitGroup
		mu     sync.Mutex
		keys   []string
		errs   []error
		silent []view.SiloID // they are down, or do not answer
	)
	keepers, r := v.Keepers(), request{op: opKeys, kind: family, applied: c.recent.ofFamily(family), demands: demands{required: cause}}
	if k.Global {
		r.stamps = wire.ConsistencyOf(ctx).Session.RegionStamps()
	}
	for _, s := range keepers {
		isHere := s.ID == self && here != nil
		switch {
		case !isHere && !s.Alive():
			mu.Lock()
			silent = append(silent, s.ID)
			mu.Unlock()
		default:
			asking.Go(func() {
				var theirs []string
				var err error
				if isHere {
					theirs, err = here(r)
				} else {
					err = c.pages(ctx, s.ID, r, func(i item) { theirs = appendDoubling(theirs, i.key) })
				}
				mu.Lock()
				defer mu.Unlock()
				if err != nil {
					silent = append(silent, s.ID)
					errs = append(errs, err)
				}
				if !slices.IsSorted(theirs) {
					slices.Sort(theirs)
				}
				keys = merged(keys, theirs, strings.Compare)
			})
		}
	}
	asking.Wait()
	if cause > 0 && len(errs) == 0 && mayHoldAllReplicas(v, k, silent) {
		return nil, fmt.Errorf("keys of %s: the silos that are down may hold all replicas of a key: %w", family, errStaleReplica)
	}
	if len(errs) > 0 && mayHoldAllReplicas(v, k, silent) {
		return nil, fmt.Errorf("keys of %s: %w", family, errors.Join(errs...))
	}
	if len(silent) == len(keepers) {
		return nil, fmt.Errorf("keys of %s: no silo is up: %w", family, wire.ErrNotExecuted)
	}
	return keys, nil
}

// mayHoldAllReplicas says whether some variable of a kind may have all its replicas among these silos. A list of keys is
// then incomplete without them.
func mayHoldAllReplicas(v *view.Table, k *wire.VariableKind, silos []view.SiloID) bool {
	replicas := k.Replicas
	if replicas == 0 {
		replicas = view.DefaultReplicas
	}
	if keepers := len(v.Keepers()); replicas < 0 || replicas > keepers {
		replicas = keepers
	}
	return v.MostReplicas(replicas, silos) >= replicas
}
