// Package filestorage is the application of the tests of package files.
package filestorage

import (
	"context"
	"strings"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/grains/files"
	"github.com/martinelli-go/martinelli/txn"
)

//go:generate go tool grainc .

// Page names one page of an album.
type Page struct {
	Album  string
	Number int64
}

var (
	// Photos are small.
	Photos = files.Of("photos", files.Limits{Size: 1 << 20, Quota: 3 << 20})
	// Scans are larger than a message.
	Scans = files.By[Page](files.Of("scans", files.Limits{Size: 64 << 20, Quota: -1}))
)

// Darkroom uses files from a grain.
//
//grain:kind albums.Darkroom
type Darkroom interface {
	grains.Keyed[string]
	// Copy stores the photo of the grain's key under another key.
	Copy(ctx context.Context, to string) error
	// InBlock tries to store a photo inside a transaction.
	InBlock(ctx context.Context) error
}

type darkroom struct{ grains.Implements[Darkroom] }

func (d *darkroom) Copy(ctx context.Context, to string) error {
	r, err := Photos.At(d, d.Key()).Open(ctx)
	if err != nil {
		return err
	}
	defer r.Close()

	_, err = Photos.At(d, to).Put(ctx, r, files.Options{Type: r.Type, Size: r.Size})
	return err
}

func (d *darkroom) InBlock(ctx context.Context) error {
	return txn.Atomic(ctx, d, func(ctx context.Context) error {
		_, err := Photos.At(d, d.Key()).Put(ctx, strings.NewReader("x"), files.Options{})
		return err
	})
}
