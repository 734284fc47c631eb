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
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// This file answers a query of a stored view. Answer asks one replica of each ledger for its part of the page, and merges
// the parts. For each ledger it first gets the leader's position. A replica answers (Serve) when its keeper has reached that
// position, so the page shows all that was committed before the query.

// question is a request of link.ServicePages.
type question struct {
	Order  string `json:"order"` // its id
	Ledger int    `json:"ledger"`
	Pos    uint64 `json:"pos"` // the page shows the ledger up to here at least
	Group  []byte `json:"group"`
	From   []byte `json:"-"` // the least rank and entry
	Size   int    `json:"size"`
	Room   int    `json:"room"` // in bytes
}

// answer is one ledger's part of a page.
type answer struct {
	Lacks    bool                `json:"lacks,omitempty"` // the silo has no such replica, or another build
	Page     []byte              `json:"-"`               // a commit.ListPage of the group's rows
	Total    int                 `json:"total"`
	Unread   bool                `json:"unread,omitempty"` // the replica cannot decode some states
	Panicked *wire.OperatorError `json:"panicked,omitempty"`
	Leader   view.SiloID         `json:"leader"`
}

// pack encodes a question or an answer as JSON, prefixed with its length as a varint. Its rows follow as they are, because
// JSON would add a third.
func pack(head any, rows []byte) []byte {
	b, _ := json.Marshal(head) // it has nothing that could fail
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

// hint is the silo to ask first: the leader, or until some time the replica that has answered in its place.
type hint struct {
	silo  view.SiloID
	until time.Time
}

const (
	// replicaTime is how long one replica may take before the next is asked.
	replicaTime = 2 * time.Second
	// standInTime is for how long that next one is then asked first.
	standInTime = 10 * time.Second
)

var (
	errUnbuilt = errors.New("the stored pages are still being made")
	errLacking = errors.New("no replica is on a silo with this build of the view: finish the upgrade")
)

// Answer answers a query of a view that p has, in about room bytes.
func (p *Pages) Answer(ctx context.Context, name string, q *wire.Query, room int) error {
	o := p.orders[name]
	ask, err := o.question(q, room)
	if err != nil {
		return fmt.Errorf("%w: %w", dataflow.ErrStart, err)
	}

	// Copies count only if their present round is finished.
	if commit.IsCopy(o.index.State) { // this silo may not have heard of a new round
		if err := cmp.Or(p.Copies.Providers.CatchUp(ctx), p.Copies.CheckView(name)); err != nil {
			o.reading.NoteFor(err, longRound)
			return err
		}
	}

	parts := make([]answer, 1+p.Ledgers.Layout.Count)
	asking, ctx := errgroup.WithContext(ctx)
	for ledger := range parts {
		asking.Go(func() (err error) {
			parts[ledger], err = p.askLedger(ctx, ledger, ask)
			if err != nil {
				return fmt.Errorf("ledger %d: %w", ledger, err)
			}
			return nil
		})
	}

	err = asking.Wait()
	o.reading.NoteFor(err, longRound)
	if err != nil {
		return err
	}

	return merge(parts, q, room)
}

// merge answers q from the parts of all ledgers.
func merge(parts []answer, q *wire.Query, room int) error {
	q.Entries = nil
	q.Total = 0
	var page commit.ListPage
	for _, part := range parts {
		if part.Panicked != nil {
			return part.Panicked
		}

		one, err := commit.DecodeListPage(part.Page)
		if err != nil {
			return err
		}

		page.Merge(one, q.Size)
		q.Total += part.Total
	}

	page.Fit(room)

	// A ListPage serves here as a sorted list that can be merged. Key is a rank followed by an entry, and Brief is the
	// rank's length.
	for _, row := range page.States {
		rank, _ := strconv.Atoi(row.Brief)
		q.Entries = append(q.Entries, []byte(row.Key[rank:]))
	}

	q.More = page.More
	return nil
}

// question translates a query into what each ledger is asked. q.From is an entry that names the group. With q.After, the
// page begins behind that entry: the added zero byte makes the least key after it.
func (o *order) question(q *wire.Query, room int) (ask question, err error) {
	defer func() {
		if p := recover(); p != nil { // at an entry that anybody may have made up
			err = fmt.Errorf("the function of ranks has panicked: %v", p)
		}
	}()

	rank, entry, err := o.Start(q.From, q.After)
	ask = question{Order: o.id, Group: wire.KeyOfEntry(entry), Size: q.Size, Room: room}
	if q.After {
		ask.From = slices.Concat(rank, entry, []byte{0})
	}

	return ask, err
}

// askLedger finds a replica that has the pages. It asks the hinted silo, then this one, and then all that live. The hint is
// usually the leader, because the others hear of commits later. After a failure, the replica that answers becomes the hint
// for standInTime. The answer of a replica that cannot decode some states counts only if no other replica has a complete
// one.
func (p *Pages) askLedger(ctx context.Context, ledger int, q question) (a answer, err error) {
	q.Ledger = ledger
	q.Pos, err = p.Blocks.Position(ctx, ledger)
	if err != nil {
		return a, err
	}

	noted, _ := p.hints.Load(ledger)
	first, _ := noted.(hint)
	silos := []view.SiloID{first.silo, p.Self.ID}
	for _, m := range p.Self.Views.Current().Living() {
		silos = append(silos, m.ID)
	}

	var failure error
	var partial *answer
	for i, silo := range silos {
		if silo == "" || slices.Contains(silos[:i], silo) {
			continue
		}

		a, err = p.askSilo(ctx, silo, q)
		switch {
		case err != nil || a.Lacks:
			p.hints.CompareAndDelete(ledger, first)
			failure = cmp.Or(failure, err)
			continue
		case a.Unread:
			partial = new(a)
			continue
		case failure != nil:
			p.hints.Store(ledger, hint{silo, time.Now().Add(standInTime)})
		case time.Now().After(first.until):
			p.hints.Store(ledger, hint{silo: a.Leader})
		}

		return a, nil
	}

	if partial != nil {
		return *partial, nil
	}

	return a, cmp.Or(failure, errLacking)
}

func (p *Pages) askSilo(ctx context.Context, silo view.SiloID, q question) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTime)
	defer cancel()

	if silo == p.Self.ID {
		return p.answer(ctx, q)
	}

	b, err := p.Self.Peers.With(link.ServicePages).Request(ctx, silo, pack(q, q.From))
	if err == nil {
		err = unpack(b, &a, &a.Page)
	}

	return a, err
}

// Serve is the handler of link.ServicePages.
func (p *Pages) Serve(ctx context.Context, request []byte) ([]byte, error) {
	var q question
	if err := unpack(request, &q, &q.From); err != nil {
		return nil, err
	}

	a, err := p.askSilo(ctx, p.Self.ID, q)
	if err != nil {
		return nil, err
	}

	return pack(a, a.Page), nil
}

// answer reads this silo's part of a page, once the rows have reached the question's position.
func (p *Pages) answer(ctx context.Context, q question) (answer, error) {
	for _, at := range p.replicas() {
		k := at.keepers[q.Order]
		if at.Number != q.Ledger || k == nil {
			continue
		}
		if k.ready.Load() == nil {
			return answer{}, errUnbuilt
		}
		if err := cmp.Or(at.Group.WaitApplied(ctx, q.Pos), k.settle(ctx)); err != nil {
			return answer{}, fmt.Errorf("the stored pages are behind the states: %w", err)
		}
		if k.ledger.Pos() < q.Pos {
			return answer{}, errors.New("the replica has halted")
		}

		a, err := k.page(q)
		leader, _ := p.Self.LeaderIn(at.Group)
		a.Leader = leader.ID

		return a, err
	}

	return answer{Lacks: true}, nil
}

// page reads the rows of one moment.
func (k *keeper) page(q question) (a answer, err error) {
	d := k.ready.Load()
	if d == nil {
		return a, errUnbuilt
	}

	var page commit.ListPage
	err = read(d, func(r *reader) {
		a.Total, a.Panicked, a.Unread = r.count(string(q.Group)), r.panicked(), r.first(unreadRow) != ""
		prefix := keyOf(entryRow, string(q.Group))
		room := q.Room
		r.note(r.Scan(prefix, string(q.From), func(key, rank string) bool {
			page.More = len(page.States) == q.Size || room < 0
			if !page.More {
				page.States = append(page.States, commit.Listed{Key: key[len(prefix):], Brief: rank})
				room = room - len(key)
			}

			return !page.More
		}))
	})

	page.Fit(q.Room)
	a.Page = page.Append(nil)
	return a, err
}
