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
	// callTimeout is the time limit for one attempt of a call.
	callTimeout = 15 * time.Second
	// retryDelay is the delay before a failed operation is retried.
	retryDelay = time.Second
)

// A Shopper is one customer on one device. Any goroutine may call its methods.
type Shopper struct {
	user  wine.UserID
	node  *edge.Node
	album *album
	log   edge.Logger                 // or nil
	list  atomic.Pointer[wine.ListID] // the list that the node shares, or nil

	// Both channels have capacity one, because one pending signal is enough.
	changed, syncNeeded chan struct{}
	cancel              context.CancelFunc
	running             sync.WaitGroup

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

	s := &Shopper{user: user, node: n, album: photos, log: c.Logger, changed: make(chan struct{}, 1), syncNeeded: make(chan struct{}, 1)}
	ctx, s.cancel = context.WithCancel(context.Background())
	s.running.Go(func() { s.followStatus(ctx) })
	s.running.Go(func() { s.runSync(ctx) })
	s.running.Go(func() { s.followVariables(ctx) })
	s.running.Go(func() { s.followList(ctx) })

	return s, nil
}

// Close stops the shopper. Changes that have not reached the silos stay on the device.
func (s *Shopper) Close() error {
	s.cancel()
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

// waitToRetry waits before another attempt. It returns false if ctx has ended.
func waitToRetry(ctx context.Context) bool {
	select {
	case <-time.After(retryDelay):
		return true
	case <-ctx.Done():
		return false
	}
}

func (s *Shopper) followStatus(ctx context.Context) {
	online := false
	for status := range s.node.Watch(ctx) {
		if status.Online() && !online {
			signal(s.syncNeeded)
		}
		online = status.Online()
		signal(s.changed)
	}
}

// followVariables makes the node hold everything that it needs offline, and watches the variables that State shows.
func (s *Shopper) followVariables(ctx context.Context) {
	n := s.node
	u := s.user
	s.running.Go(func() { watch(ctx, wine.Favorites.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Recs.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Verdicts.At(n, u).Watch, s.changed) })
	s.running.Go(func() { watch(ctx, wine.Orders.At(n, u).Watch, s.changed, s.syncNeeded) })
	s.running.Go(func() { watch(ctx, wine.Photos.At(n, u).Watch, s.changed, s.syncNeeded) })

	var all []edge.Holdable
	for _, h := range wine.Visible(n, u) {
		all = append(all, h)
	}

	for n.Hold(ctx, all...) != nil {
		if !waitToRetry(ctx) {
			return
		}
	}

	s.mu.Lock()
	s.complete = true
	s.mu.Unlock()

	signal(s.changed)
}

// watch signals each change of a variable. A watch fails while the node does not hold the variable.
func watch[C, E any](ctx context.Context, changes func(context.Context, *C) iter.Seq2[E, error], listeners ...chan struct{}) {
	for {
		for _, err := range changes(ctx, nil) {
			if err != nil {
				break
			}
			signal(listeners...)
		}

		if !waitToRetry(ctx) {
			return
		}
	}
}

// runSync does the background work that needs a connection: it syncs photographs, and reads the wallet.
func (s *Shopper) runSync(ctx context.Context) {
	for {
		select {
		case <-s.syncNeeded:
		case <-ctx.Done():
			return
		}

		if !s.node.Status().Online() {
			continue
		}

		err := errors.Join(s.readWallet(ctx), s.syncPhotos(ctx))
		if err != nil && waitToRetry(ctx) {
			if s.log != nil {
				s.log.Warn("a call has failed, and is made again", "error", err)
			}
			signal(s.syncNeeded)
		}
	}
}

// call makes one call to the customer's User grain. If no silo is reachable, the error is an edge.ErrOffline.
func (s *Shopper) call(ctx context.Context, f func(context.Context, wine.User) error) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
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

// Buy buys one bottle. If no silo is reachable, the error is an edge.ErrOffline, and nothing was bought. If the response is lost,
// Buy retries under the same transaction id, so it never buys a second bottle. If ctx ends first, the error is a
// grains.ErrUnknown.
func (s *Shopper) Buy(ctx context.Context, id wine.WineID) (order wine.Order, err error) {
	buy := func(ctx context.Context, u wine.User) (err error) {
		order, err = u.Purchase(ctx, id)
		return err
	}

	err = s.call(ctx, buy)
	txID, inDoubt := txn.IDOf(err)
	for inDoubtErr := err; inDoubt; {
		if !waitToRetry(ctx) {
			return order, inDoubtErr
		}

		err = s.call(ctx, func(ctx context.Context, u wine.User) error { return buy(txn.Retry(ctx, txID), u) })
		inDoubt = errors.Is(err, grains.ErrUnknown) || errors.Is(err, grains.ErrNotExecuted) &&
			!errors.Is(err, txn.ErrAborted) || ctx.Err() != nil && err != nil
	}

	return order, err
}

// DismissRefused forgets the refused changes.
func (s *Shopper) DismissRefused() { s.node.Dismiss(s.node.Refused()...) }

// HandBack resubmits the changes of this device that the silos have lost by returning to an earlier state; see
// edge.Mismatch.Earlier.
func (s *Shopper) HandBack(ctx context.Context) error { return s.node.HandBack(ctx) }

// StartOver sets the device's copies aside. Call it if the silos are not the ones that the device synced with before; see
// edge.Mismatch.
func (s *Shopper) StartOver(ctx context.Context) error { return s.node.StartOver(ctx) }
