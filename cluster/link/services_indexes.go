package link

import "github.com/martinelli-go/martinelli/actor"

// ServicePages reads a stored page of an index at one replica of a ledger. It is only for silos.
const ServicePages = actor.OnBulk | 48
