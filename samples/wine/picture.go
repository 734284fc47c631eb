package wine

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/variable"
	"github.com/martinelli-go/martinelli/txn"
)

// PhotoID names a photograph: the SHA-256 hash of its bytes, in hexadecimal.
type PhotoID string

// PhotoIDOf returns the id of a photograph.
func PhotoIDOf(jpeg []byte) PhotoID { return PhotoID(fmt.Sprintf("%x", sha256.Sum256(jpeg))) }

// Thumbnails hold the reduced form of each picture, or "" once it is deleted. The process classify reads them,
// because it cannot call a [Picture].
var Thumbnails = variable.By[PhotoID](variable.Register[string]("thumbnails"))

// Picture stores one photograph once, however many customers own it. [User] calls it.
type Picture interface {
	grains.Keyed[PhotoID]
	// Keep adds an owner, and stores the picture if it is the first. Errors: *NotJPEG, ErrPhotoSize, ErrNoLabels.
	Keep(ctx context.Context, owner UserID, jpeg []byte) error
	// Fetch returns the picture to one of its owners. Error: ErrNoPhoto.
	//grain:readonly
	Fetch(ctx context.Context, owner UserID) ([]byte, error)
	// Release removes an owner, and deletes the picture if it was the last. Error: ErrNoPhoto.
	Release(ctx context.Context, owner UserID) error
}

type picture struct {
	grains.Implements[Picture]
	// An update sends the whole of a state. With two states, a change of owners does not send the picture again.
	owners txn.State[[]UserID]
	jpeg   txn.State[[]byte]
	labels Labels
}

func newPicture(labels Labels) *picture { return &picture{labels: labels} }

func (p *picture) Keep(ctx context.Context, owner UserID, jpeg []byte) error {
	if p.labels == nil {
		return ErrNoLabels
	}
	if id := PhotoIDOf(jpeg); id != p.Key() {
		return fmt.Errorf("photograph %s cannot be kept as %s: use PhotoIDOf for the key", id, p.Key())
	}

	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		owners, err := p.owners.Read(ctx)
		if err != nil || slices.Contains(owners, owner) {
			return err
		}

		if len(owners) == 0 {
			thumbnail, err := p.labels.Reduce(jpeg)
			if err != nil {
				return err
			}
			if err := p.store(ctx, jpeg, thumbnail); err != nil {
				return err
			}
		}

		return p.owners.Update(ctx, func(all *[]UserID) error {
			*all = append(*all, owner)
			return nil
		})
	})
}

func (p *picture) Fetch(ctx context.Context, owner UserID) (jpeg []byte, err error) {
	// AtomicValue is avoided here, because the ledger may store its result in case the call is retried.
	err = txn.Atomic(ctx, p, func(ctx context.Context) (err error) {
		_, err = p.ownersWith(ctx, owner)
		if err == nil {
			jpeg, err = p.jpeg.Read(ctx)
		}
		return err
	})
	if err != nil {
		return nil, err
	}

	return jpeg, nil
}

func (p *picture) Release(ctx context.Context, owner UserID) error {
	return txn.Atomic(ctx, p, func(ctx context.Context) error {
		owners, err := p.ownersWith(ctx, owner)
		if err != nil {
			return err
		}

		if len(owners) == 1 {
			if err := p.store(ctx, nil, ""); err != nil {
				return err
			}
		}

		return p.owners.Update(ctx, func(all *[]UserID) error {
			*all = slices.DeleteFunc(*all, func(u UserID) bool { return u == owner })
			return nil
		})
	})
}

// ownersWith returns the owners, or ErrNoPhoto if owner is not among them.
func (p *picture) ownersWith(ctx context.Context, owner UserID) ([]UserID, error) {
	owners, err := p.owners.Read(ctx)
	if err == nil && !slices.Contains(owners, owner) {
		return nil, fmt.Errorf("%w: %s does not own %q", ErrNoPhoto, owner, p.Key())
	}
	return owners, err
}

func (p *picture) store(ctx context.Context, jpeg []byte, thumbnail string) error {
	if err := Thumbnails.At(p, p.Key()).Set(ctx, thumbnail); err != nil {
		return err
	}

	return p.jpeg.Update(ctx, func(stored *[]byte) error {
		*stored = jpeg
		return nil
	})
}
