package link

import "github.com/martinelli-go/martinelli/actor"

// ServiceFiles answers the names of some files' bytes with those that the silo uses. Both lists are separated by spaces.
const ServiceFiles = actor.OnCalls | 58
