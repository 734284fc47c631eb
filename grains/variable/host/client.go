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

// A Client sends reads and writes to the replicas of a variable. Nodes without a host use a Client, and each Host has one
// (remote) for the variables that it does not serve. The core is sendToReplica, which tries the replicas in order. It never sends
// a write to a second replica if the first may have applied it. The parameter self is the calling silo, which is skipped, or ""
// on a client node. pagedread.go implements the reads, and serve.go the server side.
//
// A request has two kinds of requirements. The caller chooses its guarantees (guarantees.go): a consistency
// level, a session token and an idempotency id. Its freshness (ledger_freshness.go) is the position in the ledger's log that the
// replica must have applied, for example so that this node reads its own transactions. ensureFresh, ensureFreshWrite and require
// call their callback with that freshness, and call it again for another replica if the nearest one lags.

// Client reads and writes variables at the hosts of the silos, for programs that hold no variables themselves. Its methods may be
// called from any goroutine. They have the same guarantees and results as those of Host.
type Client struct {
	views     *view.Holder
	kinds     map[string]wire.Kind
	requests  Transport
	limit     int
	recent    recentCommits
	untrusted bool   // see ForSessions
	zone      string // see InZone
	ownZone   bool   // Config.OwnZoneFirst, in the client of a host
}

// NewClient returns a client. limit is the maximum size of one message in bytes, or 0 for the default of 4 MiB.
func NewClient(views *view.Holder, kinds map[string]wire.Kind, requests Transport, limit int) *Client {
	return &Client{views: views, kinds: kinds, requests: requests, limit: effectiveLimit(limit)}
}

// InZone makes the client prefer the replicas in a zone, and returns c. Call it before the first use.
func (c *Client) InZone(zone string) *Client {
	c.zone = zone
	return c
}

// firstZone returns the zone whose replicas are asked first, or "". self is the calling silo, or "".
func (c *Client) firstZone(v *view.Table, self view.SiloID) string {
	if c.ownZone {
		return v.ZoneOf(self)
	}
	return c.zone
}

// Mutate applies an operation at the first replica that is up and accepts it. See Host.Mutate.
func (c *Client) Mutate(ctx context.Context, id wire.ID, op []byte) error {
	return c.ensureFreshWrite(ctx, id, op, "", 0, func(f freshness) error {
		return retryWhileMoving(ctx, func() error { return c.mutate(ctx, id, op, "", f) })
	})
}

// Prepare completes an operation with the state that it observes at a replica. See Host.Prepare.
func (c *Client) Prepare(ctx context.Context, id wire.ID, op []byte, after uint64) (prepared []byte, appliedPos uint64, err error) {
	err = retryWhileMoving(ctx, func() (err error) {
		prepared, appliedPos, err = c.prepare(ctx, id, op, "", after, freshness{})
		return err
	})
	return prepared, appliedPos, err
}

// Read calls use with a copy of the object at a replica.
func (c *Client) Read(ctx context.Context, id wire.ID, use func(wire.Object)) error {
	_, err := c.ReadAt(ctx, id, 0, use)
	return err
}

// ReadAt is like Read, for a transaction. See Host.ReadAt.
func (c *Client) ReadAt(ctx context.Context, id wire.ID, after uint64, use func(wire.Object)) (appliedPos uint64, err error) {
	err = c.ensureFresh(ctx, id, "", 0, func(f freshness) error {
		return retryWhileMoving(ctx, func() (err error) {
			appliedPos, err = c.read(ctx, id, after, f, use, "")
			return err
		})
	})

	return appliedPos, err
}

// ReadAtLeast is ReadAt at a replica that has reached the position. See Host.ReadAtLeast.
func (c *Client) ReadAtLeast(ctx context.Context, id wire.ID, position uint64, use func(wire.Object)) (appliedPos uint64, err error) {
	err = c.require(ctx, id, "", position, func(f freshness) error {
		return retryWhileMoving(ctx, func() (err error) {
			appliedPos, err = c.read(ctx, id, position, f, use, "")
			return err
		})
	})

	return appliedPos, err
}

// Keys returns the sorted keys of a family's non-empty variables. See Host.Keys.
func (c *Client) Keys(ctx context.Context, family string) ([]string, error) {
	for {
		before := c.views.Current()
		keys, err := c.keys(ctx, family, "", 0, nil)
		if err != nil || before == nil || !c.kinds[family].Variable().Global {
			return keys, err
		}

		// The silos may have waited for a new region to catch up, while silos that were not asked have taken over some keys.
		// SameKeepers reports whether both views place variables on the same silos.
		if c.views.Current().SameKeepers(before) {
			return keys, nil
		}
	}
}

// RemoteHashes returns the result of Host.Hashes at the given silo.
func (c *Client) RemoteHashes(ctx context.Context, silo view.SiloID, kind string) (map[string]uint64, error) {
	if _, err := kindOf(c.kinds, kind); err != nil {
		return nil, err
	}

	hashes := map[string]uint64{}
	err := c.listPages(ctx, silo, request{op: opHashes, kind: kind}, func(i item) { hashes[i.key] = i.hash })
	if err != nil {
		return nil, fmt.Errorf("hashes of %s: %w", kind, err)
	}

	return hashes, nil
}

func (c *Client) mutate(ctx context.Context, id wire.ID, op []byte, self view.SiloID, f freshness) error {
	d, err := guaranteesOf(wire.ConsistencyOf(ctx), id)
	if err != nil {
		return err
	}

	// The write is not idempotent: it must not go to a second replica if the first may have applied it.
	answer, err := c.sendToReplica(ctx, request{op: opMutate, kind: id.Kind(), key: id.Key(), body: op, guarantees: d.withFreshness(f)}, self, false)

	// recordStamps adds the reply's stamps, which identify the replica's state, to the session token. answer.at is set for a global
	// variable, which the ledger has written.
	d.recordStamps(id, answer.stamps)
	if answer.at > 0 {
		c.recent.note(id, answer.at)
	}

	return err
}

func (c *Client) prepare(ctx context.Context, id wire.ID, op []byte, self view.SiloID, after uint64, f freshness) ([]byte, uint64, error) {
	r, err := c.sendToReplica(ctx, request{
		op:         opPrepare,
		kind:       id.Kind(),
		key:        id.Key(),
		body:       op,
		applied:    max(after, c.recent.positionOf(id)),
		guarantees: guarantees{}.withFreshness(f),
	}, self, true)

	return r.body, r.at, err
}

// sendToReplica sends a request about a variable to the first replica that is up and serves it. It moves on to the next replica
// if one has certainly not executed the request. If the request is idempotent, it also moves on when no reply arrives. self is
// the calling silo, or "". Replicas in firstZone come first. A request that is pinned to a silo (see guarantees.pinned) goes only to
// that silo.
func (c *Client) sendToReplica(ctx context.Context, r request, self view.SiloID, idempotent bool) (reply, error) {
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

	r.isUntrusted = c.untrusted && (r.op == opMutate || r.op == opPrepare || r.op == opPollChanges)
	payload := r.append(nil)
	if len(payload) > c.limit {
		return reply{}, &wire.CallError{
			To:     id,
			Cause:  wire.ErrTooLarge,
			Detail: fmt.Sprintf("the operation has %d bytes, the limit of a message is %d", len(r.body), c.limit),
		}
	}

	var tried []string
	var lastErr error
	var notCounted *NotCounted // set if a replica refused because the variable is moving to or from it
	isBehind := false          // a replica refused because it lacks changes that the session has seen
	silos := nearestFirst(v, k, id, c.firstZone(v, self))
	if pinned := r.pinned(); pinned != "" {
		silos = slices.DeleteFunc(slices.Clone(v.Members), func(m view.Member) bool { return m.ID != pinned })
	}

	for _, s := range silos {
		if !s.Alive() || s.ID == self {
			tried = append(tried, s.Addr+" is "+skipReason(s))
			continue
		}

		answer, err := c.ask(ctx, s.ID, r.payloadFor(s.ID, payload))
		if err == nil && r.op == opRead && answer.at < r.required { // an earlier release serves its state even if it lags
			err = errStaleReplica
		}

		errors.As(err, &notCounted)
		isBehind = isBehind || errors.Is(err, wire.ErrBehind)

		switch {
		// The three empty cases move on to the next replica. So does an idempotent request without a reply, which matches no
		// case. pinTo directs later attempts to this silo, if the request can be pinned.
		case err == nil:
			r.pinTo(s.ID)
			return answer, nil
		case errors.Is(err, wire.ErrSessionLost): // the other replicas would answer the same
			return reply{}, err
		case errors.Is(err, errStaleReplica): // the caller chooses the next replica
			return reply{}, fmt.Errorf("variable %v at silo %s: %w", id, s.Addr, err)
		case notExecuted(err), isErrorReply(err) && errors.Is(err, wire.ErrNoSuchKind):
		case isErrorReply(err) && r.pages && errors.Is(err, wire.ErrTooLarge): // an older build cannot send pages, but another replica may
		case isErrorReply(err) && (r.guarantees.any() || r.op == opPollChanges) && errors.Is(err, wire.ErrUnsupported): // an older build
		case isErrorReply(err), errors.Is(err, wire.ErrTooLarge):
			r.pinTo(s.ID)
			return reply{}, fmt.Errorf("variable %v at silo %s: %w", id, s.Addr, err)
		case ctx.Err() != nil, !idempotent:
			r.pinTo(s.ID)
			return reply{}, fmt.Errorf("variable %v at silo %s: %w: %w", id, s.Addr, wire.ErrUnknown, err)
		}

		tried = append(tried, fmt.Sprintf("%s: %v", s.Addr, err))
		lastErr = err
		if ctx.Err() != nil {
			break
		}
	}

	if isErrorReply(lastErr) && (errors.Is(lastErr, wire.ErrNoSuchKind) || errors.Is(lastErr, wire.ErrTooLarge)) {
		return reply{}, fmt.Errorf("variable %v: %w", id, lastErr)
	}

	err = &wire.CallError{To: id, Cause: wire.ErrNotExecuted, Detail: fmt.Sprintf("no replica served it (%s)", strings.Join(tried, "; "))}
	if isBehind {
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

// payloadFor returns the encoding of r for one replica. That is defaultPayload, unless the replica may lack the last write of a
// process and must catch up first: see guarantees.forReplica.
func (r request) payloadFor(silo view.SiloID, defaultPayload []byte) []byte {
	d := r.guarantees.forReplica(silo)
	if d.catchUp == r.catchUp {
		return defaultPayload
	}

	r.guarantees = d

	return r.append(nil)
}

// skipReason describes why sendToReplica has skipped a replica.
func skipReason(s view.Member) string {
	if s.Alive() {
		return "this silo"
	}
	return "down"
}

// ask sends one request. The error is an *errorReply if the other silo replied with an error.
func (c *Client) ask(ctx context.Context, silo view.SiloID, payload []byte) (reply, error) {
	b, err := c.requests.Request(ctx, silo, payload)
	if err != nil {
		return reply{}, err
	}
	return decodeReply(b)
}

// listPages requests a listing page by page, and calls each with every item.
func (c *Client) listPages(ctx context.Context, silo view.SiloID, r request, each func(item)) error {
	for {
		var lastKey string
		page, err := c.ask(ctx, silo, r.append(nil))
		if err == nil {
			err = page.items.each(func(i item) {
				lastKey = i.key
				each(i)
			})
		}

		if err != nil {
			return fmt.Errorf("silo %s: %w", silo, err)
		}
		if !page.more {
			return nil
		}
		if len(page.items) == 0 || r.resumed && lastKey <= r.key {
			return fmt.Errorf("silo %s: %w", silo, &wire.DecodeFailure{Err: errors.New("a page that does not advance")})
		}

		r.key = lastKey
		r.resumed = true
		r.applied = 0 // the request for the first page has already waited for this position
	}
}

// keys asks all silos that are up for their keys of a family. If here is not nil, it answers in place of self. Each silo waits
// briefly for this node's latest commit. A silo that has not reached the ledger position cause counts as unavailable.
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
		wg          sync.WaitGroup
		mu          sync.Mutex
		keys        []string
		errs        []error
		unavailable []view.SiloID // the silos that are down or do not answer
	)

	// Keepers lists the silos on which the view places variables.
	storageSilos := v.Keepers()
	r := request{op: opKeys, kind: family, applied: c.recent.positionOfFamily(family), guarantees: guarantees{required: cause}}
	if cause > 0 { // The check below relies on the replicas of this view: see viewRange.
		r.before = v.Number
		r.after = v.Number
	}

	if k.Global {
		r.stamps = wire.ConsistencyOf(ctx).Session.RegionStamps()
	}

	for _, s := range storageSilos {
		isHere := s.ID == self && here != nil
		switch {
		case !isHere && !s.Alive():
			mu.Lock()
			unavailable = append(unavailable, s.ID)
			mu.Unlock()
		default:
			wg.Go(func() {
				var siloKeys []string
				var err error
				if isHere {
					siloKeys, err = here(r)
				} else {
					err = c.listPages(ctx, s.ID, r, func(i item) { siloKeys = appendDoubling(siloKeys, i.key) })
				}

				mu.Lock()
				defer mu.Unlock()

				if err != nil {
					unavailable = append(unavailable, s.ID)
					errs = append(errs, err)
				}

				if !slices.IsSorted(siloKeys) {
					slices.Sort(siloKeys)
				}

				keys = mergeSorted(keys, siloKeys, strings.Compare)
			})
		}
	}

	wg.Wait()
	if cause > 0 && len(errs) == 0 && mayHoldAllReplicas(v, k, unavailable) {
		return nil, fmt.Errorf("keys of %s: the silos that are down may hold all replicas of a key: %w", family, errStaleReplica)
	}
	if len(errs) > 0 && mayHoldAllReplicas(v, k, unavailable) {
		return nil, fmt.Errorf("keys of %s: %w", family, errors.Join(errs...))
	}
	if len(unavailable) == len(storageSilos) {
		return nil, fmt.Errorf("keys of %s: no silo is up: %w", family, wire.ErrNotExecuted)
	}

	return keys, nil
}

// mayHoldAllReplicas reports whether some variable of a kind may have all its replicas among the given silos. If so, a list of
// keys is incomplete without those silos.
func mayHoldAllReplicas(v *view.Table, k *wire.VariableKind, silos []view.SiloID) bool {
	replicas := k.Replicas
	if replicas == 0 {
		replicas = view.DefaultReplicas
	}
	if storageSilos := len(v.Keepers()); replicas < 0 || replicas > storageSilos {
		replicas = storageSilos
	}

	// MostReplicas is the highest number of one variable's replicas that can be on these silos.
	return v.MostReplicas(replicas, silos) >= replicas
}
