package link

import "github.com/martinelli-go/martinelli/actor"

// ServiceStalled is how a silo tells the others that it is stopping because of its disk. The payload is the text of the error.
// Older builds drop it.
const ServiceStalled = actor.OnControl | 57
