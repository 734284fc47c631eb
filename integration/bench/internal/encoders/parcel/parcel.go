// Package parcel has a value with a field of each class that protobuf lets a sender write in several ways.
package parcel

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/martinelli-go/martinelli/grains"
)

//go:generate go tool grainc .

// Post takes parcels.
type Post interface {
	grains.Keyed[string]
	Send(ctx context.Context, p Parcel) (Parcel, error)
}

// Box may contain another.
type Box struct {
	Name  string
	Sizes []int64
	Inner *Box
}

// Parcel is sent.
type Parcel struct {
	ID      string
	Ints    []int64
	Uints   []uint32
	Doubles []float64
	Floats  []float32
	Flags   []bool
	Names   []string
	At      time.Time
	Later   *time.Time
	Weight  *int64
	Box     Box
	Spare   *Box
	Boxes   []Box
	ByName  map[string]Box
	Corners [3]int64
	Via     Post
	Takes   *durationpb.Duration
	Price   float64
}
