package indexes

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/encoding/protowire"

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	flowhost "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file answers a query of a stored view: a flow.StoreBy, whose sorted entries an indexer keeps as rows in each replica's
// database. Answer asks one replica of each ledger for its part of the page, and merges the parts. For each ledger it first gets
// the leader's position. A replica answers (Serve) when its indexer has reached that position, so the page shows everything that
// was committed before the query.

// pageRequest is a request of link.ServicePages.
type pageRequest struct {
	Order  string `json:"order"` // the id of the stored view
	Ledger int    `json:"ledger"`
	Pos    uint64 `json:"pos"` // the page must reflect the ledger at least up to this position
	Group  []byte `json:"group"`
	From   []byte `json:"-"` // the smallest sort key and entry to return
	Size   int    `json:"size"`
	Room   int    `json:"room"` // the size limit, in bytes
}

// pageResponse is one ledger's part of a page.
type pageResponse struct {
	Lacks    bool                `json:"lacks,omitempty"` // the silo has no such replica, or runs another build
	Page     []byte              `json:"-"`               // a commit.ListPage of the group's rows
	Total    int                 `json:"total"`
	Unread   bool                `json:"unread,omitempty"` // the replica cannot decode some states
	Panicked *wire.OperatorError `json:"panicked,omitempty"`
	Leader   view.SiloID         `json:"leader"`
}

// pack encodes a request or a response as JSON, prefixed with its length as a varint. The rows follow as raw bytes, because JSON
// would make them a third larger.
func pack(head any, rows []byte) []byte {
	b, _ := json.Marshal(head) // these types always encode
	return append(protowire.AppendBytes(nil, b), rows...)
}

func unpack(b []byte, head any, rows *[]byte) error {
	text, n := protowire.ConsumeBytes(b)
	if n < 0 {
		return protowire.ParseError(n)
	}

	*rows = b[n:]
	return json.Unmarshal(text, head)
}

// hint names the silo to ask first for one ledger's part of a page. That is the leader or, for a limited time, the replica that
// has answered in the leader's place.
type hint struct {
	silo  view.SiloID
	until time.Time
}

const (
	// replicaTimeout is how long one replica may take before the next is asked.
	replicaTimeout = 2 * time.Second
	// fallbackDuration is how long the replica that answered instead is then asked first.
	fallbackDuration = 10 * time.Second
)

var (
	errNotBuilt  = errors.New("the stored pages are still being built")
	errNoReplica = errors.New("no replica is on a silo with this build of the view: finish the upgrade")
)

// Answer answers a query of a stored view (see Has). The page is limited to about maxBytes.
func (p *Pages) Answer(ctx context.Context, name string, q *wire.Query, maxBytes int) error {
	o := p.storedViews[name]
	request, err := o.newRequest(q, maxBytes)
	if err != nil {
		return fmt.Errorf("%w: %w", flowhost.ErrStart, err)
	}

	// States at an external provider are indexed through copies in the ledger. Those are valid only once the backfill has
	// finished their current generation: see copies_registry.go.
	if commit.IsCopy(o.index.State) { // this silo may not know of a new generation yet
		if err := cmp.Or(p.Copies.Providers.CatchUp(ctx), p.Copies.CheckView(name)); err != nil {
			o.readFailure.NoteFor(err, slowThreshold)
			return err
		}
	}

	parts := make([]pageResponse, 1+p.Ledgers.Layout.Count)
	group, ctx := errgroup.WithContext(ctx)
	for ledger := range parts {
		group.Go(func() (err error) {
			parts[ledger], err = p.askLedger(ctx, ledger, request)
			if err != nil {
				return fmt.Errorf("ledger %d: %w", ledger, err)
			}
			return nil
		})
	}

	err = group.Wait()
	o.readFailure.NoteFor(err, slowThreshold)
	if err != nil {
		return err
	}

	return merge(parts, q, maxBytes)
}

// merge answers q from the parts of all ledgers.
func merge(parts []pageResponse, q *wire.Query, maxBytes int) error {
	q.Entries = nil
	q.Total = 0
	var page commit.ListPage
	for _, part := range parts {
		if part.Panicked != nil {
			return part.Panicked
		}

		ledgerPage, err := commit.DecodeListPage(part.Page)
		if err != nil {
			return err
		}

		page.Merge(ledgerPage, q.Size)
		q.Total += part.Total
	}

	page.Fit(maxBytes)

	// A ListPage serves here as a sorted list that can be merged. Key is a sort key followed by an entry, and the payload field
	// Brief is the sort key's length.
	for _, row := range page.States {
		sortKeyLen, _ := strconv.Atoi(row.Brief)
		q.Entries = append(q.Entries, []byte(row.Key[sortKeyLen:]))
	}

	q.More = page.More
	return nil
}

// newRequest translates a query into the request that is sent to each ledger. q.From is an entry that identifies the group. With
// q.After, the page begins after that entry: appending a zero byte gives the smallest key after it.
func (o *storedView) newRequest(q *wire.Query, maxBytes int) (request pageRequest, err error) {
	defer func() {
		if p := recover(); p != nil { // the entry comes from the caller, and may be arbitrary
			err = fmt.Errorf("the rank function has panicked: %v", p)
		}
	}()

	sortKey, entry, err := o.Start(q.From, q.After)
	request = pageRequest{Order: o.id, Group: wire.KeyOfEntry(entry), Size: q.Size, Room: maxBytes}
	if q.After {
		request.From = slices.Concat(sortKey, entry, []byte{0})
	}

	return request, err
}

// askLedger finds a replica that has the stored view. It asks the hinted silo, then this silo, and then all live silos. The hint is
// usually the leader, because the other replicas learn of commits later. After a failure, the replica that answers becomes the
// hint for fallbackDuration. The response of a replica that cannot decode some states is used only if no other replica has a
// complete one.
func (p *Pages) askLedger(ctx context.Context, ledger int, q pageRequest) (a pageResponse, err error) {
	q.Ledger = ledger
	q.Pos, err = p.Blocks.Position(ctx, ledger)
	if err != nil {
		return a, err
	}

	cached, _ := p.hints.Load(ledger)
	preferred, _ := cached.(hint)
	silos := []view.SiloID{preferred.silo, p.Self.ID}
	for _, m := range p.Self.Views.Current().Living() {
		silos = append(silos, m.ID)
	}

	var failure error
	var partial *pageResponse
	for i, silo := range silos {
		if silo == "" || slices.Contains(silos[:i], silo) {
			continue
		}

		a, err = p.askSilo(ctx, silo, q)
		switch {
		case err != nil || a.Lacks:
			p.hints.CompareAndDelete(ledger, preferred)
			failure = cmp.Or(failure, err)
			continue
		case a.Unread:
			partial = new(a)
			continue
		case failure != nil:
			p.hints.Store(ledger, hint{silo, time.Now().Add(fallbackDuration)})
		case time.Now().After(preferred.until):
			p.hints.Store(ledger, hint{silo: a.Leader})
		}

		return a, nil
	}

	if partial != nil {
		return *partial, nil
	}

	return a, cmp.Or(failure, errNoReplica)
}

func (p *Pages) askSilo(ctx context.Context, silo view.SiloID, q pageRequest) (a pageResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()

	if silo == p.Self.ID {
		return p.readLocalPage(ctx, q)
	}

	b, err := p.Self.Peers.With(link.ServicePages).Request(ctx, silo, pack(q, q.From))
	if err == nil {
		err = unpack(b, &a, &a.Page)
	}

	return a, err
}

// Serve is the handler of link.ServicePages.
func (p *Pages) Serve(ctx context.Context, request []byte) ([]byte, error) {
	var q pageRequest
	if err := unpack(request, &q, &q.From); err != nil {
		return nil, err
	}

	a, err := p.askSilo(ctx, p.Self.ID, q)
	if err != nil {
		return nil, err
	}

	return pack(a, a.Page), nil
}

// readLocalPage reads this silo's part of a page, once the rows have reached the request's position.
func (p *Pages) readLocalPage(ctx context.Context, q pageRequest) (pageResponse, error) {
	for _, replica := range p.replicas() {
		k := replica.indexers[q.Order]
		if replica.Number != q.Ledger || k == nil {
			continue
		}
		if k.derived.Load() == nil {
			return pageResponse{}, errNotBuilt
		}
		if err := cmp.Or(replica.Group.WaitApplied(ctx, q.Pos), k.awaitUpdate(ctx)); err != nil {
			return pageResponse{}, fmt.Errorf("the stored pages are behind the states: %w", err)
		}
		if k.ledger.Pos() < q.Pos {
			return pageResponse{}, errors.New("the replica has halted")
		}

		a, err := k.readPage(q)
		leader, _ := p.Self.LeaderIn(replica.Group)
		a.Leader = leader.ID

		return a, err
	}

	return pageResponse{Lacks: true}, nil
}

// readPage reads a page from a snapshot of the rows.
func (k *indexer) readPage(q pageRequest) (a pageResponse, err error) {
	d := k.derived.Load()
	if d == nil {
		return a, errNotBuilt
	}

	var page commit.ListPage
	err = read(d, func(r *reader) {
		a.Total, a.Panicked, a.Unread = r.count(string(q.Group)), r.panicked(), r.first(undecodableRow) != ""
		prefix := keyOf(entryRow, string(q.Group))
		bytesLeft := q.Room
		r.recordErr(r.Scan(prefix, string(q.From), func(key, sortKeyLen string) bool {
			page.More = len(page.States) == q.Size || bytesLeft < 0
			if !page.More {
				page.States = append(page.States, commit.Listed{Key: key[len(prefix):], Brief: sortKeyLen})
				bytesLeft = bytesLeft - len(key)
			}

			return !page.More
		}))
	})

	page.Fit(q.Room)
	a.Page = page.Append(nil)
	return a, err
}
