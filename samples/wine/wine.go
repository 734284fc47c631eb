package wine

import (
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

type (
	// UserID names a customer.
	UserID string
	// WineID names a wine.
	WineID string
	// OrderID is the unique id of an order.
	OrderID string
	// Money is an amount in cents.
	Money int64
)

// check returns an error if w is not a valid wine id.
func (w WineID) check() error {
	if w == "" || len(w) > 200 {
		return fmt.Errorf("the name of a wine has 1 to 200 bytes, and this one has %d", len(w))
	}
	return nil
}

// Rating is a customer's opinion of a wine.
type Rating struct {
	Wine  WineID
	Stars float64 // 1 to 5
}

// Order is a bottle that was paid for. It is an element of [Orders], and therefore comparable.
type Order struct {
	ID    OrderID
	Wine  WineID
	Price Money
}

// Wallet is a customer's money. The total of all deposits is Balance + Spent.
type Wallet struct {
	Balance Money
	Spent   Money
	Orders  int64 // the number of orders so far; also used to number them
}

// Shelf is a cellar's stock of one wine. The total ever stocked is Bottles + Sold.
type Shelf struct {
	Bottles int64
	Sold    int64
	Price   Money // per bottle
}

// Errors of a purchase. A purchase that fails with one of them has no effect.
var (
	ErrNoMoney  = errors.New("not enough money")
	ErrNoBottle = errors.New("no bottle left")
)

// ErrAmount is returned for an amount of money or a number of bottles that is not positive or is too large.
var ErrAmount = errors.New("not an amount")

// add adds a positive amount. A negative one would take money out, and a sum that overflows would be a debt.
func add[N ~int64](sum, amount N) (N, error) {
	if amount <= 0 || sum > math.MaxInt64-amount {
		return sum, fmt.Errorf("%w: %d more than %d", ErrAmount, amount, sum)
	}
	return sum + amount, nil
}

// User is one customer's account.
type User interface {
	grains.Keyed[UserID]
	// Rate takes any number of ratings; a wine with 4 stars or more becomes a favourite.
	Rate(ctx context.Context, ratings []Rating) error
	// RemoveFavorite removes a favourite. A rating can bring it back, but a photograph cannot.
	RemoveFavorite(ctx context.Context, wine WineID) error
	// Upload keeps a photograph of a bottle, and waits up to a second for the process classify to name the wine, which becomes a
	// favourite. It is safe to retry. Errors: *NotJPEG, ErrPhotoSize, ErrNoLabels.
	Upload(ctx context.Context, jpeg []byte) (Match, error)
	// Photo returns a photograph that this customer has uploaded. Error: ErrNoPhoto.
	//grain:readonly
	Photo(ctx context.Context, id PhotoID) ([]byte, error)
	// RemovePhoto removes a photograph. Its wine stays a favourite only if it is rated as one, or another
	// photograph shows it. Error: ErrNoPhoto.
	RemovePhoto(ctx context.Context, id PhotoID) error
	// Deposit puts money into the wallet. Error: ErrAmount.
	Deposit(ctx context.Context, amount Money) error
	// Balance returns the wallet.
	//grain:readonly
	Balance(ctx context.Context) (Wallet, error)
	// Purchase buys a bottle of the wine. It atomically writes the order, takes the bottle, debits the price, and removes the
	// wine from the recommendations. Errors: ErrNoMoney, ErrNoBottle.
	Purchase(ctx context.Context, wine WineID) (Order, error)
}

// Cellar keeps the bottles of one wine.
type Cellar interface {
	grains.Keyed[WineID]
	// Put adds bottles, and sets the price of each. Error: ErrAmount.
	Put(ctx context.Context, bottles int64, price Money) error
	// Take removes bottles that are sold and returns what they cost. Errors: ErrNoBottle, ErrAmount.
	Take(ctx context.Context, bottles int64) (Money, error)
	// Shelf returns the current stock.
	//grain:readonly
	Shelf(ctx context.Context) (Shelf, error)
	// Return puts back bottles that were taken. Error: ErrAmount.
	Return(ctx context.Context, bottles int64) error
}

// A purchase computes little, so users and cellars are placed on the silo that commits it.
//
//grain:place ledger
type user struct {
	grains.Implements[User]
	wallet    txn.State[Wallet]
	hasLabels bool
}

func newUser(labels Labels) *user { return &user{hasLabels: labels != nil} }

func (u *user) Deposit(ctx context.Context, amount Money) error {
	return txn.Atomic(ctx, u, func(ctx context.Context) error {
		return u.wallet.Update(ctx, func(w *Wallet) error {
			total, err := add(w.Balance+w.Spent, amount) // a purchase never increases this sum, so only a deposit can overflow it
			w.Balance = total - w.Spent
			return err
		})
	})
}

func (u *user) Balance(ctx context.Context) (Wallet, error) {
	return txn.AtomicValue(ctx, u, u.wallet.Read)
}

func (u *user) Purchase(ctx context.Context, wine WineID) (Order, error) {
	if err := wine.check(); err != nil {
		return Order{}, err
	}

	return txn.AtomicValue(ctx, u, func(ctx context.Context) (Order, error) {
		if err := Recs.At(u, u.Key()).Remove(ctx, wine); err != nil {
			return Order{}, err
		}

		price, err := GetCellar(u, wine).Take(ctx, 1)
		if err != nil {
			return Order{}, err
		}

		order := Order{Wine: wine, Price: price}
		err = u.wallet.Update(ctx, func(w *Wallet) error {
			if w.Balance < price {
				return fmt.Errorf("%w: a bottle costs %d, %s has %d", ErrNoMoney, price, u.Key(), w.Balance)
			}

			w.Balance -= price
			w.Spent += price
			w.Orders++
			order.ID = OrderID(fmt.Sprintf("%s#%d", u.Key(), w.Orders))

			return nil
		})
		if err != nil {
			return Order{}, err
		}

		return order, Orders.At(u, u.Key()).Add(ctx, order)
	})
}

//grain:place ledger
type cellar struct {
	grains.Implements[Cellar]
	shelf txn.State[Shelf]
}

func (c *cellar) Put(ctx context.Context, bottles int64, price Money) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		return c.shelf.Update(ctx, func(s *Shelf) error {
			total, err := add(s.Bottles+s.Sold, bottles)
			if err != nil {
				return err
			}
			if price <= 0 || int64(price) > math.MaxInt64/total {
				return fmt.Errorf("%w: a price of %d", ErrAmount, price)
			}

			s.Bottles = total - s.Sold
			s.Price = price
			return nil
		})
	})
}

func (c *cellar) Take(ctx context.Context, bottles int64) (Money, error) {
	return txn.AtomicValue(ctx, c, func(ctx context.Context) (Money, error) {
		var cost Money
		err := c.shelf.Update(ctx, func(s *Shelf) error {
			if bottles <= 0 {
				return fmt.Errorf("%w: %d bottles", ErrAmount, bottles)
			}
			if s.Bottles < bottles {
				return fmt.Errorf("%w of %s", ErrNoBottle, c.Key())
			}

			s.Bottles -= bottles
			s.Sold += bottles
			cost = Money(bottles) * s.Price

			return nil
		})

		return cost, err
	})
}

func (c *cellar) Return(ctx context.Context, bottles int64) error {
	return txn.Atomic(ctx, c, func(ctx context.Context) error {
		return c.shelf.Update(ctx, func(s *Shelf) error {
			if bottles <= 0 || bottles > s.Sold {
				return fmt.Errorf("%w: %d bottles of %d that were sold", ErrAmount, bottles, s.Sold)
			}

			s.Bottles += bottles
			s.Sold -= bottles
			return nil
		})
	})
}

func (c *cellar) Shelf(ctx context.Context) (Shelf, error) {
	return txn.AtomicValue(ctx, c, c.shelf.Read)
}
