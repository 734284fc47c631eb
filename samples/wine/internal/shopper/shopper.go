package shopper

import (
	"context"
	"errors"
	"iter"
	"sync"
	"sync/atomic"
	"time"

	"github.com/martinelli-go/martinelli/cluster/edge"
	"github.com/martinelli-go/martinelli/cluster/edge/friends"
	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
	"github.com/martinelli-go/martinelli/txn"
)

const (
	// callWithin bounds one try of a call.
	callWithin = 15 * time.Second
	// againAfter is the pause before something that has failed is tried again.
	againAfter = time.Second
)

// A Shopper is one customer on one device. Any goroutine may call its methods.
type Shopper struct {
	user  wine.UserID
	node  *edge.Node
	album *album
	log   edge.Logger                 // or nil
	list  atomic.Pointer[wine.ListID] // that the node shares, or nil

	// Each has room for one: that there is something to do is enough.
	changed, errands chan struct{}
	end              context.CancelFunc
	running          sync.WaitGroup

	mu       sync.Mutex
	wallet   *wine.Wallet // as last read; nil before that
	complete bool         // the node holds all of wine.Visible
}

// Open opens the customer's node, and the photographs in a store beside it. It does not wait for a silo. It sets
// c.Grains and c.Friends; c.Dir is required. The errors are those of edge.Open.
func Open(ctx context.Context, user wine.UserID, c edge.Config) (*Shopper, error) {
	photos, err := openAlbum(ctx, c.Dir+".photos")
	if err != nil {
		return nil, err
	}

	c.Grains = wine.Device()
	c.Friends = friends.Enable(friends.Config{})
	n, err := edge.Open(ctx, c)
	if err != nil {
		return nil, errors.Join(err, photos.store.Close())
	}

	s := &Shopper{user: user, node: n, album: photos, log: c.Logger, changed: make(chan struct{}, 1), errands: make(chan struct{}, 1)}
	ctx, s.end = context.WithCancel(context.Background())
	s.running.Go(func() { s.followStatus(ctx) })
	s.running.Go(func() { s.runErrands(ctx) })
	s.running.Go(func() { s.followVariables(ctx) })
	s.running.Go(func() { s.followList(ctx) })

	return s, nil
}

// Close ends the shopper. What waits for the silos stays on the device.
func (s *Shopper) Close() error {
	s.end()
	s.running.Wait()
	return errors.Join(s.node.Close(), s.album.store.Close())
}

// Changed receives a value when State may have changed. It is for one reader.
func (s *Shopper) Changed() <-chan struct{} { return s.changed }

func signal(all ...chan struct{}) {
	for _, c := range all {
		select {
		case c <- struct{}{}:
		default:
		}
	}
}

// pause waits before another try. It returns false if ctx has ended.
func pause(ctx context.Context) bool {
	select {
	case <-time.After(againAfter):
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *Shopper) followStatus(ctx context.Context) {
	online := false
	for status := range s.node.Watch(ctx) {
		if status.Online() && !online {
			signal(s.errands)
		}
		online = status.Online()
		signal(s.changed)
	}
}

// followVariables has the node hold all that it needs offline, and watches what State shows.
func (s *Shopper) followVariables(ctx context.Context) {
	n := s.node
	u := s.user
	s.running.Go(func() { watch(ctx, wine.Favorites.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Recs.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Verdicts.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Orders.At(n, u).Watch, s.changed, s.errands) })
	s.running.Go(func() { watch(ctx, wine.Photos.At(n, u).Watch, s.changed, s.errands) })

	var all []edge.Holdable
	for _, h := range wine.Visible(n, u) {
		all = append(all, h)
	}

	for n.Hold(ctx, all...) != nil {
		if !pause(ctx) {
			return
		}
	}

	s.mu.Lock()
	s.complete = true
	s.mu.Unlock()

	signal(s.changed)
}

// watch signals each change of a variable. A watch fails while the node does not hold the variable.
func watch[C, E any](ctx context.Context, changes func(context.Context, *C) iter.Seq2[E, error], to ...chan struct{}) {
	for {
		for _, err := range changes(ctx, nil) {
			if err != nil {
				break
			}
			signal(to...)
		}

		if !pause(ctx) {
			return
		}
	}
}

// runErrands does what needs a connection and no customer: it exchanges photographs, and reads the wallet.
func (s *Shopper) runErrands(ctx context.Context) {
	for {
		select {
		case <-s.errands:
		case <-ctx.Done():
			return
		}

		if !s.node.Status().Online() {
			continue
		}

		err := errors.Join(s.readWallet(ctx), s.exchangePhotos(ctx))
		if err != nil && pause(ctx) {
			if s.log != nil {
				s.log.Warn("a call has failed, and is made again", "error", err)
			}
			signal(s.errands)
		}
	}
}

// call makes one call of the customer's account. Without a silo the error is an edge.ErrOffline.
func (s *Shopper) call(ctx context.Context, f func(context.Context, wine.User) error) error {
	ctx, cancel := context.WithTimeout(ctx, callWithin)
	defer cancel()

	session, err := s.node.Online(ctx)
	if err != nil {
		return err
	}

	return f(ctx, wine.GetUser(session, s.user))
}

func (s *Shopper) readWallet(ctx context.Context) error {
	return s.call(ctx, func(ctx context.Context, u wine.User) error {
		w, err := u.Balance(ctx)
		if err == nil {
			s.mu.Lock()
			s.wallet = &w
			s.mu.Unlock()
			signal(s.changed)
		}

		return err
	})
}

// AddFavorite returns when the favourite is on the device's disk. It needs no connection.
func (s *Shopper) AddFavorite(ctx context.Context, id wine.WineID) error {
	return wine.AddFavorites(ctx, s.node, s.user, id)
}

// RemoveFavorite returns when the removal is on the device's disk. It needs no connection.
func (s *Shopper) RemoveFavorite(ctx context.Context, id wine.WineID) error {
	return wine.RemoveFavorite(ctx, s.node, s.user, id)
}

// Buy buys one bottle. Without a silo the error is an edge.ErrOffline, and nothing was bought. If the answer is lost,
// Buy asks again until ctx ends, and buys no second bottle; the error is then a grains.ErrUnknown.
func (s *Shopper) Buy(ctx context.Context, id wine.WineID) (order wine.Order, err error) {
	buy := func(ctx context.Context, u wine.User) (err error) {
		order, err = u.Purchase(ctx, id)
		return err
	}

	err = s.call(ctx, buy)
	block, unknown := txn.IDOf(err)
	for lost := err; unknown; {
		if !pause(ctx) {
			return order, lost
		}

		err = s.call(ctx, func(ctx context.Context, u wine.User) error { return buy(txn.Retry(ctx, block), u) })
		unknown = errors.Is(err, grains.ErrUnknown) || errors.Is(err, grains.ErrNotExecuted) &&
			!errors.Is(err, txn.ErrAborted) || ctx.Err() != nil && err != nil
	}

	return order, err
}

// DismissRefused forgets the refused changes.
func (s *Shopper) DismissRefused() { s.node.Dismiss(s.node.Refused()...) }

// HandBack gives silos that have gone back in time the changes of this device that they have lost; see edge.Mismatch.Earlier.
func (s *Shopper) HandBack(ctx context.Context) error { return s.node.HandBack(ctx) }

// StartOver sets the device's copies aside. Call it if the silos are not those that it knew; see edge.Mismatch.
func (s *Shopper) StartOver(ctx context.Context) error { return s.node.StartOver(ctx) }
