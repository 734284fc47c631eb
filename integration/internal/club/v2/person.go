package club

import (
	"context"
	"strings"
	"time"

	"github.com/martinelli-go/martinelli/grains"
	"github.com/martinelli-go/martinelli/txn"
)

//grain:was Person
type PersonV1 struct {
	Name  string
	Since int64
}

// Person is what every feature stores.
type Person struct {
	First, Last string
	Since       int64 //grain:indexed
}

//grain:migrate
func splitName(old PersonV1) Person { return named(old.Name) }

//grain:migrate back
func joinName(p Person) PersonV1 { return PersonV1{nameOf(p), p.Since} }

func named(name string) Person {
	first, last, ok := strings.Cut(name, " ")
	if !ok && name != "" {
		panic("no last name in " + name)
	}
	return Person{first, last, int64(len(name))}
}

func nameOf(p Person) string { return strings.TrimSpace(p.First + " " + p.Last) }

// Joining has a new step before the wait.
var Joining = txn.Saga("joining", txn.Step(apply, nil), txn.Step(check, nil), txn.Step(welcome, nil).After(Wait)).Keep(1000*time.Hour).
	Version(2).Moves(1, nil)

func check(context.Context, grains.Caller, *Person) error { return nil }
