package club

import (
	"time"

	"github.com/martinelli-go/martinelli/txn"
)

// Person is what every feature stores.
type Person struct {
	Name  string
	Since int64 //grain:indexed
}

func named(name string) Person { return Person{Name: name, Since: int64(len(name))} }

func nameOf(p Person) string { return p.Name }

// Joining welcomes a person after a wait.
var Joining = txn.Saga("joining", txn.Step(apply, nil), txn.Step(welcome, nil).After(Wait)).Keep(1000 * time.Hour)
