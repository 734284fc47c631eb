// Package colocation is an application for the tests of co-located grains, and of what administrators do with stored values.
package colocation

import (
	"context"
	"errors"
	"time"

	"github.com/martinelli-go/martinelli/crdt"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// User and Item have their tenant in different places.
type (
	User struct{ Tenant, Name string }
	Item struct {
		Number int64
		Tenant string
	}
)

// Wallet is the money of a user.
//
//grain:kind tenants.Wallet
type Wallet interface {
	grains.Keyed[User]
	Add(ctx context.Context, cents int64) (int64, error)
	// Buy pays a cent for one of an item.
	Buy(ctx context.Context, item int64) error
}

//grain:group Tenant
type wallet struct {
	grains.Implements[Wallet]
	cents txn.State[int64]
}

func (w *wallet) Add(ctx context.Context, cents int64) (sum int64, err error) {
	err = txn.Atomic(ctx, w, func(ctx context.Context) error {
		return w.cents.Update(ctx, func(n *int64) error {
			*n += cents
			sum = *n
			return nil
		})
	})

	return sum, err
}

//grain:pipelined
func (w *wallet) Buy(ctx context.Context, item int64) error {
	return txn.Atomic(ctx, w, func(ctx context.Context) error {
		_, paid := w.Add(ctx, -1)
		_, taken := GetStock(w, Item{item, w.Key().Tenant}).Add(ctx, -1)
		_, earned := GetShop(w, w.Key().Tenant).Earn(ctx, 1)
		return errors.Join(paid, taken, earned)
	})
}

// Stock counts an item.
//
//grain:kind tenants.Stock
type Stock interface {
	grains.Keyed[Item]
	Add(ctx context.Context, n int64) (int64, error)
}

//grain:group Tenant
type stock struct {
	grains.Implements[Stock]
	count txn.State[int64]
}

func (s *stock) Add(ctx context.Context, n int64) (sum int64, err error) {
	err = txn.Atomic(ctx, s, func(ctx context.Context) error {
		return s.count.Update(ctx, func(count *int64) error {
			*count += n
			sum = *count
			return nil
		})
	})

	return sum, err
}

// Shop is a tenant.
//
//grain:kind tenants.Shop
type Shop interface {
	grains.Keyed[string]
	Earn(ctx context.Context, cents int64) (int64, error)
}

//grain:group key
type shop struct {
	grains.Implements[Shop]
	earned txn.State[int64]
}

func (s *shop) Earn(ctx context.Context, cents int64) (sum int64, err error) {
	err = txn.Atomic(ctx, s, func(ctx context.Context) error {
		return s.earned.Update(ctx, func(n *int64) error {
			*n += cents
			sum = *n
			return nil
		})
	})

	return sum, err
}

// Profile has a field of each type that a table has a column for.
type Profile struct {
	Name    string
	Points  int64
	Weight  float64
	Active  bool
	Joined  time.Time
	Address Address
	Likes   map[string]int32
	Tag     string
	Hash    string `json:"-"`
}

// Address is a struct within a struct.
type Address struct{ Town, Code string }

// Visit is an event, and Visits what they come to.
type (
	Visit  struct{ Page string }
	Visits struct{ Count int64 }
)

// Fold counts a visit.
func (v Visits) Fold(Visit) Visits { return Visits{v.Count + 1} }

// Member stores all that a grain can.
//
//grain:kind tenants.Member
type Member interface {
	grains.Keyed[string]
	Set(ctx context.Context, p Profile) error
	// Get answers from memory.
	Get(ctx context.Context) (Profile, error)
	Clear(ctx context.Context) error
	Visit(ctx context.Context, page string, times int) error
	//grain:reminder
	Greet(ctx context.Context, t grains.Tick) error
	//grain:durable
	Mail(ctx context.Context, subject string, urgent bool) error
}

type member struct {
	grains.Implements[Member]
	profile grains.State[Profile]
	visits  grains.Journal[Visits, Visit]
}

func (m *member) Set(ctx context.Context, p Profile) error {
	m.profile.Value = p
	return m.profile.Save(ctx)
}

func (m *member) Get(context.Context) (Profile, error) { return m.profile.Value, nil }
func (m *member) Clear(ctx context.Context) error      { return m.profile.Clear(ctx) }

func (m *member) Visit(ctx context.Context, page string, times int) (err error) {
	for ; times > 0 && err == nil; times-- {
		err = m.visits.Append(ctx, Visit{page})
	}
	return err
}

func (m *member) Greet(context.Context, grains.Tick) error { return nil }

func (m *member) Mail(context.Context, string, bool) error { return errors.New("the post is closed") }

// OnDeactivate saves once more, which must not undo what an administrator has put.
func (m *member) OnDeactivate(ctx context.Context) error {
	if !m.profile.IsSaved() {
		return nil
	}
	return m.profile.Save(ctx)
}

// Note has the second version of its state.
//
//grain:kind tenants.Note
type Note interface {
	grains.Keyed[int64]
	Lines(ctx context.Context) ([]string, error)
}

// TextV1 is the first version.
//
//grain:was Text
type TextV1 struct{ Body string }

// Text is the second version.
type Text struct{ Lines []string }

//grain:migrate
func toLines(old TextV1) Text {
	if old.Body == "panic" {
		panic("as the test has asked")
	}
	return Text{[]string{old.Body}}
}

type note struct {
	grains.Implements[Note]
	text txn.State[Text]
}

func (n *note) Lines(ctx context.Context) ([]string, error) {
	text, err := txn.AtomicValue(ctx, n, n.text.Read)
	return text.Lines, err
}

// Card is a struct of lattices.
//
//crdt:lattice
type Card struct {
	Phones *crdt.Set[string]
	Calls  *crdt.Counter
}

// The variables.
var (
	Likes  = variable.By[string](variable.Set[string]("likes"))
	Prices = variable.Map[string, int64]("prices")
	Cards  = variable.By[string](variable.Of[*Card]("cards"))
	Best   = variable.Of[*crdt.MaxRegister[int64]]("best")
)

// Order is the data of a run.
type Order struct{ Item string }

// Approved is what Deliver waits for.
var Approved = txn.Signal[string]("approved")

// Deliver packs, and waits.
var Deliver = txn.Saga("deliver", txn.Step(pack, nil), txn.Await(Approved, approve, nil))

func pack(context.Context, grains.Caller, *Order) error { return nil }

func approve(context.Context, grains.Caller, *Order, string) error { return nil }
