package shopper

import (
	"context"
	"errors"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/samples/wine"
)

// This file keeps the device's photographs in sync with the shop. A new one waits in the album until the device is online.
// runSync then calls syncPhotos, which uploads it, and downloads those of the customer's other devices. album.go lists the stages
// of a photograph.

// AddPhoto returns when the photograph is on the device's disk. It is uploaded as soon as there is a connection.
func (s *Shopper) AddPhoto(ctx context.Context, jpeg []byte) error {
	defer signal(s.changed, s.syncNeeded)
	return s.album.transition(ctx, wine.PhotoIDOf(jpeg), 0, entry{waiting, slices.Clone(jpeg)})
}

// JPEG returns a photograph, or nil if the device does not have it. Do not change the bytes.
func (s *Shopper) JPEG(id wine.PhotoID) []byte {
	if e := s.album.all()[id]; e.stage != rejected {
		return e.data
	}
	return nil
}

// RemovePhoto removes a photograph. If the shop has it, this needs a connection, and fails with an edge.ErrOffline without one.
func (s *Shopper) RemovePhoto(ctx context.Context, id wine.PhotoID) error {
	defer signal(s.changed)

	current := s.album.all()[id].stage
	if current == rejected || current == waiting && !s.shopHasPhoto(ctx, id) {
		return s.album.transition(ctx, id, current, entry{})
	}

	err := s.call(ctx, func(ctx context.Context, u wine.User) error { return u.RemovePhoto(ctx, id) })
	if err != nil && !errors.Is(err, wine.ErrNoPhoto) {
		return err
	}

	for _, current := range []stage{waiting, sent, listed} { // the upload's response may advance the stage in the meantime
		if err := s.album.transition(ctx, id, current, entry{}); err != nil {
			return err
		}
	}

	return nil
}

// shopHasPhoto reports whether the device knows that the shop has a photograph. The device may learn this before the upload
// returns.
func (s *Shopper) shopHasPhoto(ctx context.Context, id wine.PhotoID) bool {
	if verdicts := wine.Verdicts.At(s.node, s.user); holds(s.node, verdicts) {
		if _, found, err := verdicts.Get(ctx, id); err == nil && found {
			return true
		}
	}

	return slices.Contains(slices.Collect(elements(ctx, s.node, wine.Photos.At(s.node, s.user))), id)
}

// syncPhotos uploads the waiting photographs, and brings the device's copies in line with wine.Photos.
func (s *Shopper) syncPhotos(ctx context.Context) error {
	defer signal(s.changed)

	all, err := wine.Photos.At(s.node, s.user).All(ctx)
	if err != nil {
		return err
	}

	atShop := slices.Collect(all)
	local := s.album.all()
	for id, e := range local {
		switch isAtShop := slices.Contains(atShop, id); {
		case isAtShop && (e.stage == waiting || e.stage == sent):
			err = errors.Join(err, s.album.transition(ctx, id, e.stage, entry{listed, e.data}))
		case !isAtShop && e.stage == listed:
			err = errors.Join(err, s.album.transition(ctx, id, listed, entry{}))
		case e.stage == waiting:
			err = errors.Join(err, s.upload(ctx, id, e.data))
		}
	}

	for _, id := range atShop {
		if local[id].stage == 0 {
			err = errors.Join(err, s.download(ctx, id))
		}
	}

	return err
}

// upload is retried if its response is lost. The shop identifies a photograph by its hash, so it stores it only once.
func (s *Shopper) upload(ctx context.Context, id wine.PhotoID, jpeg []byte) error {
	err := s.call(ctx, func(ctx context.Context, u wine.User) error {
		_, err := u.Upload(ctx, jpeg) // the verdict arrives through wine.Verdicts
		return err
	})

	_, notJPEG := errors.AsType[*wine.NotJPEG](err)
	switch {
	case err == nil:
		return s.album.transition(ctx, id, waiting, entry{sent, jpeg})
	case notJPEG || errors.Is(err, wine.ErrPhotoSize) || errors.Is(err, grains.ErrTooLarge) || errors.Is(err, grains.ErrDenied):
		return s.album.transition(ctx, id, waiting, entry{rejected, []byte(err.Error())})
	}

	return err
}

func (s *Shopper) download(ctx context.Context, id wine.PhotoID) error {
	return s.call(ctx, func(ctx context.Context, u wine.User) error {
		jpeg, err := u.Photo(ctx, id)
		if err == nil {
			return s.album.transition(ctx, id, 0, entry{listed, jpeg})
		}
		if errors.Is(err, wine.ErrNoPhoto) { // it was removed just now
			return nil
		}

		return err
	})
}
