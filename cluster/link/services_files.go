package link

import "github.com/martinelli-go/martinelli/actor"

// ServiceFiles takes the names under which the contents of some files are stored, and answers with those that are in use on
// the silo. Both lists are separated by spaces.
const ServiceFiles = actor.OnCalls | 58
