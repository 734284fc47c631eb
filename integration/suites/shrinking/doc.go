// Package shrinking is an application that tests whether a cluster becomes whole by itself after a scale-down.
package shrinking

import (
	"github.com/martinelli-go/martinelli/grains/stream"
	"github.com/martinelli-go/martinelli/grains/variable"
)

//go:generate go tool grainc .

// Notices is a family of variables, whose replicas are spread over all silos.
var Notices = variable.By[int64](variable.Register[string]("shrinking-notices"))

// There are several streams, so that their copies are on different silos.
var (
	Orders   = stream.Of[int64]("shrinking-orders")
	Payments = stream.Of[int64]("shrinking-payments")
	Refunds  = stream.Of[int64]("shrinking-refunds")
	Parcels  = stream.Of[int64]("shrinking-parcels")
	Reviews  = stream.Of[int64]("shrinking-reviews")
	Logins   = stream.Of[int64]("shrinking-logins")
)
