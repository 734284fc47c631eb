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

	"github.com/martinelli-go/martinelli/cluster/link"
	"github.com/martinelli-go/martinelli/cluster/view"
	dataflow "github.com/martinelli-go/martinelli/grains/dataflow/host"
	"github.com/martinelli-go/martinelli/grains/wire"
	"github.com/martinelli-go/martinelli/txn/commit"
)

// question is a request of link.ServicePages, as JSON.
type question struct {
	Order  string `json:"order"` // its id
	Ledger int    `json:"ledger"`
	Pos    uint64 `json:"pos"` // the page shows the ledger up to here at least
	Group  []byte `json:"group"`
	From   []byte `json:"from"` // the least rank and entry
	Size   int    `json:"size"`
	Room   int    `json:"room"` // in bytes
}

// answer is one ledger's part of a page.
type answer struct {
	Lacks    bool                `json:"lacks,omitempty"` // the silo has no such replica, or another build
	Page     []byte              `json:"page"`            // a commit.ListPage of the group's rows
	Total    int                 `json:"total"`
	Panicked *wire.OperatorError `json:"panicked,omitempty"`
	Leader   view.SiloID         `json:"leader"`
}

// replicaTime is how long one replica may take before the next is asked.
const replicaTime = 2 * time.Second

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
	parts := make([]answer, 1+p.Shelf.Layout.Count)
	asking, ctx := errgroup.WithContext(ctx)
	for ledger := range parts {
		asking.Go(func() (err error) {
			if parts[ledger], err = p.askLedger(ctx, ledger, ask); err != nil {
				return fmt.Errorf("ledger %d: %w", ledger, err)
			}
			return nil
		})
	}
	err = asking.Wait()
	if o.reading.NoteFor(err, longRound); err != nil {
		return err
	}
	return merge(parts, q, room)
}

// merge answers q from the parts of all ledgers.
func merge(parts []answer, q *wire.Query, room int) error {
	q.Entries, q.Total = nil, 0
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
	for _, row := range page.States {
		rank, _ := strconv.Atoi(row.Brief)
		q.Entries = append(q.Entries, []byte(row.Key[rank:]))
	}
	q.More = page.More
	return nil
}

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

// askLedger finds a replica that has the pages. It tries the leader first, because the others hear of commits later.
func (p *Pages) askLedger(ctx context.Context, ledger int, q question) (a answer, err error) {
	q.Ledger = ledger
	if q.Pos, err = p.Blocks.Position(ctx, ledger); err != nil {
		return a, err
	}
	silos := []view.SiloID{p.Self.ID}
	if leader, ok := p.leaders.Load(ledger); ok {
		silos = slices.Insert(silos, 0, leader.(view.SiloID))
	}
	for _, m := range p.Self.Views.Current().Living() {
		silos = append(silos, m.ID)
	}
	var failure error
	for i, silo := range silos {
		if silo == "" || slices.Contains(silos[:i], silo) {
			continue
		}
		if a, err = p.askSilo(ctx, silo, q); err == nil && !a.Lacks {
			p.leaders.Store(ledger, a.Leader)
			return a, nil
		}
		p.leaders.CompareAndDelete(ledger, silo)
		failure = cmp.Or(failure, err)
	}
	return a, cmp.Or(failure, errLacking)
}

func (p *Pages) askSilo(ctx context.Context, silo view.SiloID, q question) (a answer, err error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTime)
	defer cancel()
	if silo == p.Self.ID {
		return p.answer(ctx, q)
	}
	b, _ := json.Marshal(q) // it has nothing that could fail
	if b, err = p.Self.Peers.With(link.ServicePages).Request(ctx, silo, b); err == nil {
		err = json.Unmarshal(b, &a)
	}
	return a, err
}

// Serve is the handler of link.ServicePages.
func (p *Pages) Serve(ctx context.Context, request []byte) ([]byte, error) {
	var q question
	if err := json.Unmarshal(request, &q); err != nil {
		return nil, err
	}
	a, err := p.askSilo(ctx, p.Self.ID, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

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
		a.Total, a.Panicked = r.count(string(q.Group)), r.panicked()
		prefix := keyOf(entryRow, string(q.Group))
		r.note(r.Scan(prefix, string(q.From), func(key, rank string) bool {
			if page.More = len(page.States) == q.Size || q.Room < 0; !page.More {
				page.States, q.Room = append(page.States, commit.Listed{Key: key[len(prefix):], Brief: rank}), q.Room-len(key)
			}
			return !page.More
		}))
	})
	a.Page = page.Append(nil)
	return a, err
}
